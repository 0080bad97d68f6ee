"""Jib's Maven plugin: builds from scratch and on a base image, and pushes without a daemon."""

import subprocess

import content
import gotools

TOOLS = ("mvn",)
CANNOT = dict.fromkeys(content.SHAPES, "Jib pushes only what it builds")
PLUGIN = "com.google.cloud.tools:jib-maven-plugin:3.5.4"
FORMATS = {"Docker": "application/vnd.docker.distribution.manifest.v2+json", "OCI": content.MANIFEST}

POM = """<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>app</artifactId>
  <version>1</version>
</project>
"""


def install(stage):
    """Downloads the plugin into the tools cache, and returns the options that make Maven use it."""
    options = ("--batch-mode", f"-Dmaven.repo.local={gotools.cache() / 'tools' / 'jib'}")
    command = [stage.tool("mvn"), *options, "dependency:get", f"-Dartifact={PLUGIN}"]
    ran = subprocess.run(command, cwd=stage.home, capture_output=True, text=True, check=False)
    if ran.returncode:
        raise gotools.Problem(f"failed to install {PLUGIN}:\n{ran.stdout[-2000:]}")
    return options


def play(stage):
    # Without the update check, Jib contacts only the registry.
    private = (*install(stage), f"-Duser.home={stage.home}", "-Djib.disableUpdateChecks=true")
    stage.hide(*private)
    (stage.folder / "pom.xml").write_text(POM)
    resources = stage.folder / "target/classes"
    resources.mkdir(parents=True)

    def build(base, name, *options):
        images = (f"-Djib.from.image={base}", f"-Djib.to.image={stage.address}/{name}:1")
        common = ("-Djib.allowInsecureRegistries=true", "-Djib.container.mainClass=example.Main")
        ran = stage.run("mvn", *private, f"{PLUGIN}:build", *images, *common, *options)
        stage.expect("digest", stage.digest(name, "1"), (stage.folder / "target/jib-image.digest").read_text())
        return ran

    stage.heading("Push from scratch, with an additional tag")
    (resources / "data").write_bytes(content.random_bytes(1, 3 << 20))
    build("scratch", "team/base", "-Djib.to.tags=latest")
    stage.expect_tags("team/base", "1", "latest")
    stage.expect_no_layer_sent(build("scratch", "team/base"))
    base_layer = stage.registry.manifest("team/base", "1").json()["layers"][0]["digest"]

    for seed, (form, media_type) in enumerate(FORMATS.items(), 2):
        stage.heading(f"Push on a base image, in {form} format")
        name = f"team/{form.lower()}"
        (resources / "data").write_bytes(content.random_bytes(seed, 1000))
        ran = build(f"{stage.address}/team/base:1", name, f"-Djib.container.format={form}")
        stage.expect("media type", stage.registry.manifest(name, "1").media_type, media_type)
        mounts = [it.status for it in ran.requests if f"mount={base_layer}" in it.query.replace("%3A", ":")]
        stage.expect("mounts of the base layer", mounts, [201])
