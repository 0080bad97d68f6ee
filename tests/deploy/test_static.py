"""Checks of the chart, the units and the alerts that need no server."""

import base64
import json
import re
import unittest

from harness import CHART, DEPLOY, HA_VALUES, REPOSITORY, directory, helm, run
from kit.processes import execute

CLUSTER = "replicas=3,sharedVolume.existingClaim=blobs"


def render(*settings, **options):
    return helm("template", "registry", CHART, *(f"--set={setting}" for setting in settings), **options)


def config(*settings):
    rendered = render(*settings)
    return base64.b64decode(re.search(r'config.yml: "?([\w+/=]+)', rendered)[1]).decode()


def objects(rendered, kind):
    return [document for document in re.split(r"^---$", rendered, flags=re.M) if re.search(rf"^kind: {kind}$", document, re.M)]


class Chart(unittest.TestCase):
    def test_default_and_example_values_pass_lint(self):
        helm("lint", "--strict", CHART)
        helm("lint", "--strict", CHART, "--values", HA_VALUES,
             "--set=serviceMonitor.enabled=true,peerTLS.certManager.enabled=true")

    def test_invalid_values_fail_with_the_reason(self):
        for settings, reason in {
            "replicas=3": "requires shared storage",
            "auth.ldapSecret=s": "requires config.auth.ldap",
            "config.auth=none,auth.htpasswdSecret=s": "would disable the login",
            "config.auth=none,auth.generateAdmin=true": "would disable the login",
            "config.auth=none,auth.oidcSecret=s": "requires config.auth.oidc",
            "config.auth=htpasswd": "none",
            "auth.generateAdmin=true,auth.htpasswdSecret=s": "provides the htpasswd file",
            "replicaCount=3": "replicaCount",
            "persistence.size=20GB": "size",
            "ingress.enabled=true,config.auth=none": "ingress.host is required",
            "config.storage.filesystem.rootdirectory=/tmp": "config.storage.filesystem is managed",
            "config.cluster.datadir=/tmp": "config.cluster.datadir is managed",
            "config.storage.s3.bucket=b,sharedVolume.existingClaim=c": "not both",
            "peerTLS.existingSecret=s,peerTLS.certManager.enabled=true": "not both",
            r"commonLabels.app\.kubernetes\.io/name=x": "it selects the pods",
            "pinnedPod=registry-roadstead-1": "one of registry-roadstead-0",
            "blobCache.directory=/var/lib/registry-cache": "not on a volume",
            "adminAPI.enabled=true,tls.existingSecret=s": "requires config.access",
            "adminAPI.enabled=true,config.access.tokenlifetime=5m": "requires a certificate",
        }.items():
            with self.subTest(settings):
                self.assertIn(reason, render(settings, fails=True))

    def test_an_exposed_registry_needs_a_choice_of_login(self) -> None:
        ingress = "ingress.enabled=true,ingress.host=h"
        for exposure in (ingress, "service.type=LoadBalancer", "service.type=NodePort"):
            self.assertIn("Choose one", render(exposure, fails=True))
        self.assertIn("Choose one", helm("template", CHART, "--is-upgrade", f"--set={ingress}", fails=True))
        for empty in ("config.auth=null", "config.auth.sessionlifetime=1h", "config.auth.htpasswd=null", "config.access=null"):
            self.assertIn("Choose one", render(ingress, empty, fails=True))
        for choice, text in {
            "config.auth=none": "auth: none",
            "auth.generateAdmin=true": "htpasswd:",
            "auth.htpasswdSecret=s,config.auth=null": "htpasswd:",
            "config.auth.token.realm=r": "token:",
            "config.access.tokenlifetime=5m": "access:",
            "env[0].name=REGISTRY_AUTH_HTPASSWD_PATH,env[0].value=/p": "version:",
        }.items():
            self.assertIn(text, config(ingress, choice))

    def test_a_job_generates_the_administrator_who_keeps_the_other_rules(self) -> None:
        settings = ("auth.generateAdmin=true", "config.access.rules[0].users[0]=alice")
        rendered = render(*settings)
        self.assertEqual(rendered, render(*settings))
        self.assertIn("--admin-password", "".join(objects(rendered, "Job")))
        self.assertIn('secretName: "registry-roadstead-admin-generated"', objects(rendered, "StatefulSet")[0])
        self.assertEqual(re.findall(r"users:\s+- (\w+)", config(*settings)), ["alice", "admin"])

    def test_shipped_rules_grant_nothing_to_all_users(self) -> None:
        for file in (HA_VALUES, DEPLOY / "compose/node.yml"):
            self.assertEqual(re.findall(r"(?:users|anonymous): (.*)", file.read_text()), ["[admin]"])

    def test_a_daily_backup_stays_complete_unless_configured_otherwise(self):
        for settings in ((), (CLUSTER,), ("config.gc.trash=1h",), ("config.gc=null",)):
            self.assertIn("backupretention: 48h\n", config(*settings), settings)
        for own in ("168h", "0s", "0"):
            self.assertIn(f"backupretention: {own}\n", config(f"config.gc.backupretention={own}"))
        # A variable would override one from `envFrom`.
        self.assertNotIn("BACKUPRETENTION", render())

    def test_next_store_keeps_the_volume_until_it_is_the_main_driver(self):
        moving = config("config.storage.next.s3.bucket=b")
        self.assertIn("rootdirectory: /var/lib/registry", moving)
        self.assertRegex(moving, r"next:\s+s3:\s+bucket: b")
        moved = config("config.storage.next.s3.bucket=b,config.storage.s3.bucket=b,replicas=3")
        self.assertNotIn("filesystem", moved)
        for text in (moving, moved):
            self.assertIn("datadir: /var/lib/registry/roadstead/metadata", text)
        self.assertIn("requires shared storage", render("config.storage.next.s3.bucket=b,replicas=3", fails=True))

    def test_peer_certificates_render_reproducibly(self):
        for setting, secret, certificates in [
            ("existingSecret=", "registry-roadstead-peer-generated", 0),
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

    def test_an_installation_is_checked_after_the_secrets_that_it_needs_exist(self):
        for setting in ("image.pullSecrets[0].name=pull", "envFrom[0].secretRef.name=keys",
                        "env[0].name=KEY,env[0].valueFrom.secretKeyRef.name=keys"):
            self.assertEqual(set(re.findall(r"hook: (\S+)", render(setting))), {"post-install,pre-upgrade,pre-rollback"})

    def test_checks_run_unless_they_are_disabled_or_no_registry_will_run(self):
        self.assertIn("helm.sh/hook: pre-upgrade,pre-rollback", render(CLUSTER))
        self.assertEqual(re.findall(r"hook: (\S+)", "".join(objects(render(), "Job"))), ["pre-install,pre-upgrade,pre-rollback"])
        for setting in ("upgradeCheck.enabled=false", "maintenance=true", "replicas=0"):
            self.assertNotIn("pre-rollback", render(CLUSTER, setting))

    def test_network_policies_admit_the_hooks_to_a_restricted_metrics_port(self):
        policies = objects(render(CLUSTER, "networkPolicy.metricsFrom[0].podSelector.matchLabels.a=b"), "NetworkPolicy")
        self.assertEqual(["helm.sh/hook" in policy for policy in policies], [False, True])
        self.assertEqual(len({policy.partition("spec:")[2].strip() for policy in policies}), 1)
        self.assertRegex(policies[0], r"5001}\]\s+from:\s+- podSelector:\s+matchLabels:\s+\S+ roadstead-job")
        self.assertIn("name: roadstead\n", policies[0].partition("5001")[2].partition("- ports")[0])

    def test_values_become_settings_that_yield_to_the_users_own(self) -> None:
        for setting, text in {
            "autoReplace=null": "autoreplace: 5m",
            "config.cluster.autoreplace=1h": "autoreplace: 1h",
            "config.cluster.name=n": "forward: true",
            "config.cluster.forward=false": "forward: false",
            "blobCache.enabled=false": "blobcache:\n    enabled: false",
            "adminAPI.requireAuth=true,auth.generateAdmin=true,config.cluster.admin=null": "requireauth: true",
        }.items():
            self.assertIn(text, config(CLUSTER, setting))
        self.assertNotRegex(config(), "autoreplace|forward|blobcache|admin")
        self.assertEqual(re.findall(r"REGISTRY_\w+", objects(render("scanner.enabled=true"), "StatefulSet")[0]), ["REGISTRY_CONFIGURATION_PATH"])

    def test_probes_remove_and_then_kill_a_frozen_pod(self):
        rendered = render(CLUSTER)

        def field(probe, name):
            return int(re.search(rf"{probe}:\n(?: {{12}}.*\n)*? {{12}}{name}: (\d+)", rendered)[1])

        def seconds_to_fail(probe):
            period, timeout = field(probe, "periodSeconds"), field(probe, "timeoutSeconds")
            return period + (field(probe, "failureThreshold") - 1) * max(period, timeout) + timeout

        self.assertLessEqual(seconds_to_fail("readinessProbe"), 8)
        self.assertLessEqual(seconds_to_fail("livenessProbe") + field("livenessProbe", "terminationGracePeriodSeconds"), 30)

    def test_pinned_pod_changes_only_the_services_for_clients(self):
        settings = (CLUSTER, "adminAPI.enabled=true,adminAPI.tlsSecret=s,config.access.tokenlifetime=5m")
        pinned = render(*settings, "pinnedPod=registry-roadstead-1")
        changed = set(objects(pinned, r"\w+")) - set(objects(render(*settings), r"\w+"))
        self.assertEqual({re.search(r"targetPort: (\w+)", service)[1] for service in changed}, {"registry", "admin"})
        for service in changed:
            self.assertIn('pod-name: "registry-roadstead-1"\n  publishNotReadyAddresses: true', service)

    def test_admin_api_has_its_own_service_and_policy_rule(self):
        self.assertNotIn("5056", render())
        rendered = render("adminAPI.enabled=true,adminAPI.tlsSecret=s,adminAPI.service.type=LoadBalancer",
                          "config.access.tokenlifetime=5m,networkPolicy.adminFrom[0].ipBlock.cidr=10.1.0.0/16")
        (service,) = (service for service in objects(rendered, "Service") if "5056" in service)
        self.assertIn("type: LoadBalancer", service)
        self.assertNotIn("5000", service)
        self.assertRegex(rendered, r"5056}\]\s+from:\s+- ipBlock")

    def test_one_value_adds_scanners_that_share_a_secret_with_the_nodes(self):
        self.assertNotRegex(render(), "(?i)scann")
        rendered = render("scanner.enabled=true,networkPolicy.clientsFrom[0].ipBlock.cidr=10.1.0.0/16")
        (workers,), (nodes,) = objects(rendered, "Deployment"), objects(rendered, "StatefulSet")
        for pods in (workers, nodes):
            self.assertIn('secretName: "registry-roadstead-scanner-generated"', pods)
        self.assertIn("/etc/roadstead/scanner/secret", workers)
        self.assertIn("secretfile: /etc/roadstead/scanner/secret", config("scanner.enabled=true"))
        self.assertIn("--registry=http://registry-roadstead:5000", workers)
        self.assertNotRegex(workers, "serviceAccountName|roadstead-config")
        self.assertRegex(rendered, r"5000}\]\s+from:\s+- podSelector:\s+matchLabels:\s+\S+ roadstead-scanner")
        self.assertIn("set scanner.url", render("scanner.enabled=true,tls.existingSecret=s", fails=True))
        own = render("scanner.enabled=true,scanner.existingSecret=s")
        self.assertEqual([secret for secret in objects(own, "Secret") if "-scanner" in secret], [])
        self.assertRegex(config("scanner.enabled=true,scanner.databases={mirror/db:2}"), r"databases:\s+- mirror/db:2")

    def test_openshift_assigns_the_default_user_but_not_a_chosen_one(self):
        def detected(*settings):
            return helm("template", CHART, "--api-versions=security.openshift.io/v1", f"--set={','.join(settings)}")

        for rendered in (detected(CLUSTER), render(CLUSTER, "openshift=true")):
            self.assertNotIn("65532", rendered)
            self.assertEqual(rendered.count("runAsNonRoot: true"), 4)
        self.assertIn("runAsUser: 65532", detected("openshift=false"))
        self.assertIn("runAsUser: 1000", detected("podSecurityContext.runAsUser=1000"))

    def test_on_openshift_only_the_account_of_the_registry_keeps_its_user(self) -> None:
        settings = f"{CLUSTER},scanner.enabled=true,openshift=false"
        rendered = helm("template", CHART, "--api-versions=security.openshift.io/v1", f"--set={settings}")
        self.assertIn("runAsUser: 65532", objects(rendered, "StatefulSet")[0])
        for text, has_user in ((rendered, False), (render(settings), True)):
            others = objects(text, "Job") + objects(text, "Deployment")
            self.assertEqual([": 65532" in pods for pods in others], [has_user] * 5)

    def test_scanners_render_reproducibly(self) -> None:
        self.assertEqual(render("scanner.enabled=true"), render("scanner.enabled=true"))

    def test_common_labels_reach_every_object_and_pod_but_no_immutable_field(self):
        settings = (CLUSTER, "serviceMonitor.enabled=true,ingress.enabled=true,ingress.host=h,auth.generateAdmin=true")
        plain, labelled = render(*settings), render(*settings, "commonLabels.team=platform")
        for document in objects(labelled, r"\w+"):
            has_pods = bool(re.search(r"^kind: (Job|StatefulSet)", document, re.M))
            self.assertEqual(document.count("team: platform"), 1 + has_pods, document)
        for field in (r"\n  selector:.*?\n  template:", r"volumeClaimTemplates:.*"):
            before, after = (re.search(field, objects(text, "StatefulSet")[0], re.S)[0] for text in (plain, labelled))
            self.assertEqual(before, after)

    def test_a_variable_replaces_that_of_the_chart(self) -> None:
        rendered = render(CLUSTER, "env[0].name=POD_NAME,env[0].value=own", "scanner.enabled=true",
                          "scanner.env[0].name=TMPDIR,scanner.env[0].value=own")
        self.assertEqual(re.findall(r"name: (?:POD_NAME|TMPDIR)\s+(.*)", rendered), ["value: own"] * 3)
        self.assertNotIn("$(POD_NAME)", rendered)

    def test_sidecars_follow_the_registry_container(self):
        rendered = render("sidecars[0].name=shipper,sidecars[0].image=s,initContainers[0].name=setup,initContainers[0].image=i")
        self.assertRegex(rendered, r"(?s)initContainers:\s+- name: keep-config.*- image: i\s+name: setup\s+containers:\s+- name: roadstead"
                                   r".*\n        - image: s\s+name: shipper\s+volumes:")

    def test_readme_describes_every_value(self):
        readme = (CHART / "README.md").read_text()
        for name in re.findall(r"^(\w+):", (CHART / "values.yaml").read_text(), re.M):
            self.assertRegex(readme, rf"`{name}[`.]")

    def test_shared_volume_directory_selects_the_root(self):
        for settings, root in [((), "/mnt/shared/registry"), (("sharedVolume.directory=.",), "/mnt/shared")]:
            encoded = re.search(r'config.yml: "?([\w+/=]+)', render("sharedVolume.existingClaim=c", *settings))[1]
            self.assertIn(f"rootdirectory: {root}\n", base64.b64decode(encoded).decode())

    def test_grace_period_covers_the_drain(self):
        self.assertIn("terminationGracePeriodSeconds: 340", render("drain.timeoutSeconds=300"))
        self.assertIn("terminationGracePeriodSeconds: 160", render(CLUSTER, "drain.quorumWaitSeconds=60"))

    def test_configuration_values_are_passed_through_unchanged(self):
        values = "config: {storage: {s3: {chunksize: 33554432, secretkey: '{{ a }}'}, delete: {enabled: false}}}"
        rendered = helm("template", CHART, "--values=-", stdin=values)
        config = base64.b64decode(re.search(r"config.yml: (\S+)", rendered)[1]).decode()
        for text in ("chunksize: 33554432", "'{{ a }}'", "enabled: false"):
            self.assertIn(text, config)

    def test_policy_is_mounted_and_a_change_restarts_no_pod(self):
        self.assertNotIn("policy.yml:", render())
        statefulsets = set()
        for value, document in {"{}": "{}", "{quotas: []}": "quotas: []", "'retention: []'": "retention: []"}.items():
            rendered = helm("template", CHART, "--values=-", stdin=f"policy: {value}\nconfig: {{policy: }}")
            files = {name: base64.b64decode(data).decode() for name, data in re.findall(r"(\w+)\.yml: (\S+)", rendered)}
            self.assertEqual(files["policy"], document)
            self.assertIn("file: /etc/roadstead/config/policy.yml", files["config"])
            statefulsets.update(objects(rendered, "StatefulSet"))
        self.assertEqual(len(statefulsets), 1)

    def test_schema_accepts_whatever_the_binary_does(self):
        source = (REPOSITORY / "node/config/src/policy_document.rs").read_text()
        fields = re.findall(r"^    (\w+): ", re.search(r"struct Sections \{.*?^\}", source, re.M | re.S)[0], re.M)
        sections = [field.replace("_", "") for field in fields]
        self.assertIn("blocklist", sections)
        policy = {"kind": "Policy", "name": "main", **{section: [{"key": "value"}] for section in sections}}
        values = {"policy": policy, "autoReplace": "1.5h", "blobCache": {"size": "1.5Gi"}}
        rendered = helm("template", CHART, "--values=-", stdin=json.dumps(values))
        document = base64.b64decode(re.search(r"policy.yml: (\S+)", rendered)[1]).decode()
        self.assertEqual(set(re.findall(r"^(\w+):", document, re.M)), set(policy))

    def test_pods_mount_the_same_secrets_whatever_the_configuration(self):
        def secrets(*settings):
            return re.findall(r"secretName: (\S+)", objects(render(CLUSTER, *settings), "StatefulSet")[0])

        self.assertEqual(secrets(), secrets("config.log.level=debug,policy.quotas[0].prefix=team"))

    def test_empty_tls_section_does_not_disable_https(self):
        rendered = helm("template", CHART, "--set=tls.existingSecret=s", "--values=-", stdin="config: {http: {tls: }}")
        self.assertIn(b"/etc/roadstead/tls/tls.crt", base64.b64decode(re.search(r"config.yml: (\S+)", rendered)[1]))

    def test_ingress_accepts_large_layers_and_uses_the_protocol_of_the_pods(self):
        ingress = "ingress.enabled=true,ingress.host=registry.example.com,config.auth=none"
        self.assertIn('proxy-body-size: "0"', render(ingress))
        self.assertIn("client-body-buffer-size: 4m", render(ingress))
        self.assertNotIn("backend-protocol", render(ingress))
        self.assertIn("backend-protocol: HTTPS", render(ingress, "tls.existingSecret=s"))

    def test_maintenance_pods_are_not_restarted_and_receive_no_traffic(self):
        normal, maintenance = render(), render("maintenance=true")
        for text in ("[roadstead, serve]", "startupProbe", "livenessProbe"):
            self.assertIn(text, normal)
            self.assertNotIn(text, maintenance)
        self.assertIn("readinessProbe", maintenance)

    def test_notes_warn_only_without_authentication(self):
        for values, warns in {"{}": True, "config: {auth: none}": True, "config: {access: {rules: []}}": False}.items():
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

    def test_key_file_is_mounted_where_the_configuration_names_it(self):
        self.assertNotIn("keyfile", config())
        rendered = render("secrets.existingSecret=mine")
        self.assertIn("keyfile: /etc/roadstead/secrets/keys", config("secrets.existingSecret=mine"))
        self.assertIn("{name: secrets, mountPath: /etc/roadstead/secrets, readOnly: true}", rendered)
        self.assertRegex(rendered, r'- name: secrets\s+secret: {secretName: "mine"')

    def test_default_images_match_the_crate_version(self):
        version = re.search(r'^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text(), re.M)[1]
        files = [*DEPLOY.glob("compose/*.yaml"), DEPLOY / "second-site/cronjob.yaml"]
        for text in [render(), *(file.read_text() for file in files)]:
            self.assertIn(f"localhost/roadstead:{version}", text)
        for page in ("installation.md", "kubernetes.md"):
            self.assertEqual(set(re.findall(r"/roadstead:([\d.]+)", (REPOSITORY / "docs/guides" / page).read_text())), {version})


class Units(unittest.TestCase):
    def test_systemd_accepts_the_units_without_a_warning(self):
        for name in ("second-site/roadstead-accounts", "roadstead-backup"):
            units = [DEPLOY / f"{name}.{kind}" for kind in ("service", "timer")]
            self.assertNotIn(units[0].stem, execute("systemd-analyze", "verify", *units).output)


class BuildJobs(unittest.TestCase):
    def test_jobs_fit_the_free_memory_the_control_group_and_the_cores(self):
        gib = 1 << 30
        for free, cgroup, limits, expected in [
            (64, "0::/", {}, 8),
            (8, "0::/", {}, 5),
            (1, "0::/", {}, 1),
            (64, "0::/", {"memory.max": 4 * gib}, 2),
            (64, "0::/a/b", {"a/memory.max": 3 * gib, "a/b/memory.max": "max"}, 1),
            (64, "2:cpu:/a\n1:memory:/a", {"memory/a/memory.limit_in_bytes": 4 * gib}, 2),
        ]:
            root = directory()
            files = {"proc/meminfo": f"MemAvailable: {free << 20} kB", "proc/self/cgroup": cgroup}
            files |= {f"sys/fs/cgroup/{name}": limit for name, limit in limits.items()}
            for name, text in files.items():
                (root / name).parent.mkdir(parents=True, exist_ok=True)
                (root / name).write_text(f"{text}\n")
            # `nproc` reports this variable as the number of cores.
            jobs = execute("env", "OMP_NUM_THREADS=8", DEPLOY / "build-jobs", root).output
            self.assertEqual(int(jobs), expected, files)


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
