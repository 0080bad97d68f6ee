"""Checks of the chart and the alerts that need no server."""

import base64
import re
import unittest

from harness import CHART, DEPLOY, HA_VALUES, REPOSITORY, helm, run


def render(*settings, **options):
    return helm("template", "registry", CHART, *(f"--set={setting}" for setting in settings), **options)


class Chart(unittest.TestCase):
    def test_default_and_example_values_pass_lint(self):
        helm("lint", "--strict", CHART)
        helm("lint", "--strict", CHART, "--values", HA_VALUES,
             "--set=serviceMonitor.enabled=true,peerTLS.certManager.enabled=true")

    def test_invalid_values_fail_with_the_reason(self):
        for settings, reason in {
            "replicas=3": "requires shared storage",
            "auth.ldapSecret=s": "requires config.auth.ldap",
            "replicaCount=3": "replicaCount",
            "persistence.size=20GB": "size",
            "ingress.enabled=true": "ingress.host is required",
            "config.storage.filesystem.rootdirectory=/tmp": "config.storage.filesystem is managed",
            "config.cluster.datadir=/tmp": "config.cluster.datadir is managed",
            "config.storage.s3.bucket=b,sharedVolume.existingClaim=c": "not both",
            "peerTLS.existingSecret=s,peerTLS.certManager.enabled=true": "not both",
        }.items():
            with self.subTest(settings):
                self.assertIn(reason, render(settings, fails=True))

    def test_external_peer_certificates_render_reproducibly(self):
        for setting, secret, certificates in [
            ("existingSecret=mine", "mine", 0),
            ("certManager.enabled=true", "registry-roadstead-peer-certificate", 2),
            ("certManager.enabled=true,peerTLS.certManager.issuerRef.name=ca", "registry-roadstead-peer-certificate", 1),
        ]:
            with self.subTest(setting):
                settings = ("replicas=3", "sharedVolume.existingClaim=blobs", f"peerTLS.{setting}")
                rendered = render(*settings)
                self.assertEqual(rendered, render(*settings))
                self.assertIn(f'secret: {{secretName: "{secret}"', rendered)
                self.assertEqual(rendered.count("kind: Certificate"), certificates)

    def test_shared_volume_directory_selects_the_root(self):
        for settings, root in [((), "/mnt/shared/registry"), (("sharedVolume.directory=.",), "/mnt/shared")]:
            encoded = re.search(r'config.yml: "?([\w+/=]+)', render("sharedVolume.existingClaim=c", *settings))[1]
            self.assertIn(f"rootdirectory: {root}\n", base64.b64decode(encoded).decode())

    def test_grace_period_covers_the_drain(self):
        self.assertIn("terminationGracePeriodSeconds: 340", render("drain.timeoutSeconds=300"))

    def test_configuration_values_are_passed_through_unchanged(self):
        values = "config: {storage: {s3: {chunksize: 33554432, secretkey: '{{ a }}'}, delete: {enabled: false}}}"
        rendered = helm("template", CHART, "--values=-", stdin=values)
        config = base64.b64decode(re.search(r"config.yml: (\S+)", rendered)[1]).decode()
        for text in ("chunksize: 33554432", "'{{ a }}'", "enabled: false"):
            self.assertIn(text, config)

    def test_policy_is_mounted_and_a_change_restarts_no_pod(self):
        self.assertNotIn("policy.yml:", render())
        checksums = set()
        for value, document in {"{}": "{}", "{quotas: []}": "quotas: []", "'retention: []'": "retention: []"}.items():
            rendered = helm("template", CHART, "--values=-", stdin=f"policy: {value}\nconfig: {{policy: }}")
            files = {name: base64.b64decode(data).decode() for name, data in re.findall(r"(\w+)\.yml: (\S+)", rendered)}
            self.assertEqual(files["policy"], document)
            self.assertIn("file: /etc/roadstead/config/policy.yml", files["config"])
            checksums.add(re.search(r"checksum/config: (\S+)", rendered)[1])
        self.assertEqual(len(checksums), 1)

    def test_empty_tls_section_does_not_disable_https(self):
        rendered = helm("template", CHART, "--set=tls.existingSecret=s", "--values=-", stdin="config: {http: {tls: }}")
        self.assertIn(b"/etc/roadstead/tls/tls.crt", base64.b64decode(re.search(r"config.yml: (\S+)", rendered)[1]))

    def test_ingress_accepts_large_layers_and_uses_the_protocol_of_the_pods(self):
        ingress = "ingress.enabled=true,ingress.host=registry.example.com"
        self.assertIn('proxy-body-size: "0"', render(ingress))
        self.assertNotIn("backend-protocol", render(ingress))
        self.assertIn("backend-protocol: HTTPS", render(ingress, "tls.existingSecret=s"))

    def test_maintenance_pods_are_not_restarted_and_receive_no_traffic(self):
        normal, maintenance = render(), render("maintenance=true")
        for text in ("[roadstead, serve]", "startupProbe", "livenessProbe"):
            self.assertIn(text, normal)
            self.assertNotIn(text, maintenance)
        self.assertIn("readinessProbe", maintenance)

    def test_notes_warn_only_without_authentication(self):
        for values, warns in {"{}": True, "config: {access: {rules: []}}": False}.items():
            notes = helm("install", "registry", CHART, "--dry-run=client", "--values=-", stdin=values)
            self.assertEqual("authentication is disabled" in notes, warns)

    def test_notes_warn_unless_the_ingress_is_trusted_as_in_the_example(self):
        for values, warns in {"{}": False, "config: {http: {trustedproxies: []}}": True}.items():
            notes = helm("install", "r", CHART, "--dry-run=client", "--values", HA_VALUES, "--values=-", stdin=values)
            self.assertEqual("Set config.http.trustedproxies" in notes, warns)

    def test_sign_in_secrets_are_mounted_where_the_configuration_expects_them(self):
        for source, key in {"ldap": "bindpassword", "oidc": "clientsecret"}.items():
            rendered = render(f"auth.{source}Secret=mine", f"config.auth.{source}.ca=kept")
            config = base64.b64decode(re.search(r"config.yml: (\S+)", rendered)[1]).decode()
            self.assertIn(f"{key}file: /etc/roadstead/{source}/{key}", config)
            self.assertIn("ca: kept", config)
            self.assertIn(f"mountPath: /etc/roadstead/{source},", rendered)
            self.assertIn('secretName: "mine"', rendered)

    def test_default_images_match_the_crate_version(self):
        version = re.search(r'^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text(), re.M)[1]
        for text in [render(), *(file.read_text() for file in DEPLOY.glob("compose/*.yaml"))]:
            self.assertIn(f"localhost/roadstead:{version}", text)
        for page in ("docker.md", "kubernetes.md"):
            self.assertEqual(set(re.findall(r"/roadstead:([\d.]+)", (REPOSITORY / "docs" / page).read_text())), {version})


class Alerts(unittest.TestCase):
    rules = DEPLOY / "monitoring/alerts.yml"
    cases = REPOSITORY / "tests/deploy/alerts_test.yml"

    def test_alerts_fire_only_for_failing_clusters(self):
        run("promtool", "check", "rules", self.rules)
        run("promtool", "test", "rules", self.cases)

    def test_every_alert_has_a_test_and_a_runbook_entry(self):
        rules, runbook = self.rules.read_text(), "docs/runbook.md"
        names = re.findall(r"alert: (\w+)", rules)
        self.assertEqual(set(names), set(re.findall(r"alertname: (\w+)", self.cases.read_text())))
        self.assertEqual(names, re.findall(r"^## (\w+)$", (REPOSITORY / runbook).read_text(), re.M))
        self.assertEqual([f"{runbook}#{name.lower()}" for name in names], re.findall(r"runbook_url: (\S+)", rules))
