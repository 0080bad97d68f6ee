"""Runs the chores of docs/guides/ansible.md with the packaged playbooks."""

import functools
import json
import os
import re
import secrets
import sys
import time
import unittest
from pathlib import Path

from client import Client, traffic
from engine import docker
from harness import DEPLOY, REPOSITORY, code_blocks, directory, run, tool
from kit.waiting import wait_for
from machines import NODES, PROXIES, SPARE_NODES, Workstation, boot_servers, start_s3

REGISTRY = "registry.example.com"
NODE1, NODE2, NODE3 = NODES
NODE4, NODE5 = SPARE_NODES
PROXY1, PROXY2 = PROXIES
SITE = "ansible-playbook $playbooks/site.yml"
ADOPT = "ansible-playbook $playbooks/adopt.yml"
OLDER = "is an older copy of the setup"
PASSWORD = "changed-on-the-hosts"
# Ansible keeps its connections open between runs.
DISCONNECT = "systemctl kill ssh; systemctl stop ssh"

# The steps of README.txt.
INSTALL_NODE = """
apt-get install --yes ./previous.deb
useradd --system roadstead
install -d -o roadstead -m 700 /var/lib/roadstead
install -g roadstead -m 640 files/* /etc/roadstead
install -m 644 files/roadstead.service /etc/systemd/system
"""
# Only `openssl ca` can sign a certificate for less than a day.
SIGNING_SETTINGS = """[ca]
default_ca = short
[short]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
copy_extensions = copy
policy = any
[any]
commonName = supplied
"""


def guide(heading: str) -> list[str]:
    return list(code_blocks("ansible.md", f"## {heading}"))


@functools.cache
def previous_release() -> Path:
    """Returns the files of the previous release, with the packages that its script builds in `dist`."""
    path, commit = directory(), (REPOSITORY / "tests/upgrade/previous-release").read_text().strip()
    run("sh", "-ec", 'git -C "$0" archive "$1" | tar -x', REPOSITORY, commit, cwd=path)
    # The script depends on the libstdc++6 of the first g++ in PATH, which must be the distribution's.
    environment = {**os.environ, "PATH": f"/usr/bin:{os.environ['PATH']}"}
    run(path / "deploy/package/build", os.environ["ROADSTEAD_PREVIOUS_RELEASE"], path / "dist", env=environment)
    return path


class Deployment(unittest.TestCase):
    """A workstation with the packages of this release and of the previous one."""

    def start(self, servers: dict[str, str], newest_ansible: bool) -> None:
        self.servers = boot_servers(self.addCleanup, servers)
        mounts = {
            previous_release() / "dist": "/opt/previous:ro",
            previous_release() / "deploy/ansible": "/opt/previous-playbooks:ro",
            Path(tool("ansible-lint")).parents[1]: "/opt/ansible:ro",
        }
        self.shell = Workstation(self.addCleanup, mounts)
        self.transcript = ""
        self.sh("mkdir ~/registry; cd ~/registry")
        for kind in ("deb", "tar.gz"):
            self.sh(f"cp ~/clone/dist/*.{kind} roadstead.{kind}; cp /opt/previous/*.{kind} previous.{kind}")
        self.sh(guide("Before you begin")[0])
        if newest_ansible:
            script = "#!/bin/sh\nexec /opt/ansible/bin/python /opt/ansible/bin/ansible-playbook \"$@\""
            self.sh(f"echo '{script}' | sudo install /dev/stdin /usr/local/bin/ansible-playbook")

    def sh(self, commands: str, fails_with: str = "") -> str:
        # Bash reports a failure in the middle of an && list only through its status.
        output, failed = self.shell.run(f"{commands}\n[ $? = 0 ]")
        if "ansible-playbook" in commands:
            self.transcript += output
            if os.environ.get("TRANSCRIPT"):
                print(f"\n$ {commands}\n{output}", file=sys.stderr, flush=True)
        self.assertEqual(bool(failed), bool(fails_with), f"{commands}\n{output[-6000:]}")
        self.assertTrue(fails_with in output, f"the output lacks `{fails_with}`:\n{output[-6000:]}")
        return str(output).strip()

    def on(self, host: str, commands: str) -> str:
        return str(docker("exec", "--workdir=/srv/reader", self.servers[host], "sh", "-ec", commands))

    def status(self, host: str) -> dict:
        return dict(json.loads(self.on(host, "roadstead cluster status --address 127.0.0.1:5055 --output json")))

    def versions(self, host: str) -> set[str]:
        return {f"roadstead {member['status']['version']}" for member in self.status(host)["members"]}

    def assert_nothing_to_do(self) -> None:
        output = self.sh(SITE)
        self.assertEqual(set(re.findall(r" changed=(\d+)", output)), {"0"}, output)


class SingleNode(Deployment):
    def unpack(self, package: str) -> None:
        self.sh(f"sudo tar -xf {package} -C /usr/local --strip-components=1; playbooks=/usr/local/share/roadstead/ansible")

    def connect(self, user: str = "") -> Client:
        return Client(f"{NODE1}:5000", self.sh("cat setup/ca/https-ca.pem"), user or "admin:" + self.sh("cat setup/admin-password"))

    def test_tarball(self) -> None:
        self.start({NODE1: NODES[NODE1]}, newest_ansible=True)
        self.unpack("roadstead.tar.gz")
        self.sh(f"roadstead init setup --host {NODE1}")
        self.on(NODE1, "systemctl start firewalld; firewall-cmd --state")
        self.sh(SITE, fails_with="Pass -e roadstead_package=FILE")
        self.sh(f"{SITE} -e roadstead_package=previous.tar.gz --check --diff")
        self.on(NODE1, "test ! -e /etc/roadstead")
        self.sh(f"{SITE} -e roadstead_package=previous.tar.gz")
        self.assertEqual(self.on(NODE1, "firewall-cmd --list-ports; firewall-cmd --permanent --list-ports").split(), ["5000/tcp", "5056/tcp"] * 2)
        client = self.connect()
        layer = client.push()
        self.sh(f"{SITE} -e roadstead_package=roadstead.deb", fails_with="would hide the binary")
        self.sh(f"{SITE} -e roadstead_package=roadstead.tar.gz")
        self.assertEqual(self.versions(NODE1), {self.sh("roadstead version")})
        self.assertEqual(client.pull(), layer)
        self.assert_nothing_to_do()

        self.on(NODE1, "systemctl is-active roadstead-backup.timer; systemctl start roadstead-backup")
        self.sh(f"""ssh {NODE1} "sudo sh -c 'cat /var/backups/roadstead/daily-*'" >daily-Mon.backup""")
        client.push()
        self.sh("ansible-playbook $playbooks/restore.yml", fails_with="Pass -e roadstead_from")
        self.sh("ansible-playbook $playbooks/restore.yml -e roadstead_from=previous.deb", fails_with="No service was changed")
        self.sh(guide("Restore the registry")[0].splitlines()[1])
        self.assertEqual(client.pull(), layer)
        self.on(NODE1, "test -d /var/lib/roadstead/metadata.replaced-*; roadstead verify --address 127.0.0.1:5055 || [ $? = 8 ]")

        self.sh(f"""sed -i s/48h/72/ setup/setup.yml; roadstead cluster certs --days 2 {NODE1}
            cat certs/{NODE1}.* certs/ca.pem >setup/haproxy/registry.pem""")
        self.assertRegex(self.sh(SITE), r"(?s)WARNING: haproxy/registry.pem .*WARNING: setup.yml:.*backupretention.*Install the staged files")

    def test_team(self) -> None:
        """Two people have copies of a directory from the previous release."""
        self.start({NODE1: NODES[NODE1]}, newest_ansible=False)
        self.unpack("previous.tar.gz")
        previous = "ansible-playbook /opt/previous-playbooks/site.yml"
        other = f"ANSIBLE_INVENTORY=other/inventory.yml {SITE}"
        self.sh(f"""roadstead init setup --host {NODE1}; echo for-bob | roadstead htpasswd bob >>setup/shared/htpasswd
            {previous} -e roadstead_package=previous.tar.gz && cp -a setup other && sed -i /^bob:/d setup/shared/htpasswd && {previous}""")
        admin, bob = self.connect(), self.connect("bob:for-bob")
        self.unpack("roadstead.tar.gz")
        self.sh(other, fails_with=OLDER)
        self.sh(f"rm -r other; cp -a setup other; {SITE} -e roadstead_package=roadstead.tar.gz")
        self.sh(other, fails_with="last got reader@workstation:/srv/reader/registry/setup at ")
        self.sh(f"ANSIBLE_INVENTORY=other/inventory.yml {ADOPT} && {other}")
        self.assertEqual(self.versions(NODE1), {self.sh("roadstead version")})
        bob.request("GET", "/v2/", 401)

        self.sh(f"echo for-eve | roadstead htpasswd eve >>setup/shared/htpasswd; setsid {SITE} >first.log 2>&1 &")
        wait_for("the first run", lambda: "install htpasswd" in self.sh("cat first.log"))
        self.sh("kill -STOP -- -$!")
        self.sh(other, fails_with="Another run is in progress")
        self.sh(f"kill -KILL -- -$!; sed -i s/48h/72h/ setup/setup.yml; {SITE}")
        self.on(NODE1, "grep 48h /var/lib/roadstead-ansible/node.previous/config.yml")
        self.sh(f"ANSIBLE_INVENTORY=other/inventory.yml {ADOPT}", fails_with="config.yml (gc.backupretention)")
        self.sh(other, fails_with=OLDER)

        installed = self.on(NODE1, "sha256sum /etc/roadstead/*.key /etc/roadstead/htpasswd")
        self.sh(f"rm -r setup; roadstead init setup --host {NODE1}")
        self.sh(SITE, fails_with=OLDER)
        self.assertIn("the key of the HTTPS CA cannot be recovered", self.sh(ADOPT))
        self.sh(SITE)
        self.assertEqual(self.on(NODE1, "grep -q 72h /etc/roadstead/config.yml; sha256sum /etc/roadstead/*.key /etc/roadstead/htpasswd"), installed)
        admin.request("GET", "/v2/")


class Cluster(Deployment):
    def test_chores(self) -> None:
        self.start({**NODES, **SPARE_NODES, **PROXIES}, newest_ansible=os.environ.get("ANSIBLE") == "newest")
        self.store = start_s3(self.addCleanup)
        self.secrets = [PASSWORD, self.store.secret_key, "PRIVATE KEY", "$2b$"]
        self.install_previous_release_by_hand()
        first = self.client.push("first")
        # Each chore, with the nodes whose process it may and must change.
        for chore, restarted in [
            (self.adopt, []),
            (self.upgrade_and_roll_back, NODES),
            (self.assert_nothing_to_do, []),
            (self.change_settings_without_restart, []),
            (self.make_mistakes, []),
            (self.skip_a_dead_node, [NODE3]),
            (self.interrupt_a_change_of_s3_keys, NODES),
            (self.renew_certificates, []),
            (self.renew_expired_certificates, []),
            (self.refuse_a_late_rollback, [NODE1]),
            (self.add_nodes, SPARE_NODES),
            (self.remove_nodes, [NODE1, NODE5]),
            (self.replace_nodes, [NODE2, NODE4]),
            (self.replace_peer_ca, [NODE2, NODE3, NODE4]),
            (self.rotate_secrets_key, []),
            (self.rebuild_the_directory, []),
            (self.assert_nothing_to_do, []),
        ]:
            began, before = time.monotonic(), self.processes()
            with traffic(self.client) as layers:
                chore()
            print(f"\n{chore.__name__}: {time.monotonic() - began:.0f} s, {len(layers)} images ", end="", file=sys.stderr, flush=True)
            self.assertTrue(layers)
            self.assertCountEqual([node for node, process in self.processes().items() if process != before[node]], restarted)
        self.assertEqual([secret for secret in self.secrets if secret in self.transcript], [])
        self.restore_onto_a_reinstalled_machine()
        self.lose_a_proxy()
        self.assertEqual(self.client.pull("first"), first)

    def processes(self) -> dict[str, str]:
        return {node: self.process(node) for node in [*NODES, *SPARE_NODES]}

    def process(self, node: str) -> str:
        return self.on(node, "systemctl show roadstead -p MainPID -p InvocationID")

    def assert_members(self, *nodes: str) -> None:
        members = [(member["address"], member["is_voter"]) for member in self.status(NODE3)["members"]]
        self.assertCountEqual(members, [(f"{node}:7400", True) for node in nodes])
        for proxy in PROXIES:
            self.assertEqual(set(re.findall(r"(\S+):5000", self.on(proxy, "cat /etc/haproxy/haproxy.cfg"))), set(nodes))
        targets = json.loads(self.on(PROXY1, "cat /etc/prometheus/roadstead.json"))
        self.assertEqual(targets, [{"targets": [f"{node}:5002" for node in nodes]}])
        self.assertEqual(self.on(PROXY1, "cat /etc/prometheus/roadstead-alerts.yml"), (DEPLOY / "monitoring/alerts.yml").read_text().strip())

    def set_s3_keys(self, file: str, access_key: str, secret_key: str) -> None:
        self.sh(f"printf 'REGISTRY_STORAGE_S3_%s\\n' ACCESSKEY={access_key} SECRETKEY={secret_key} >{file}")

    def install_previous_release_by_hand(self) -> None:
        """The hosts get S3 keys, a password and a setting that the directory lacks."""
        self.sh(f"""sudo apt-get install --yes ./previous.deb
            roadstead init setup --host {REGISTRY} --node {",".join(NODES)} --proxy {",".join(PROXIES.values())} \
                --s3-bucket registry --s3-region {self.store.region} --s3-endpoint https://s3.example.com
            echo {PASSWORD} | roadstead htpasswd admin >htpasswd""")
        self.set_s3_keys("environment", self.store.access_key, self.store.secret_key)
        for node in NODES:
            self.sh(f"scp -r setup/nodes/{node} {node}:files; scp htpasswd environment {node}:files; scp previous.deb {node}:")
            self.on(node, f"echo 'tags: {{maxtags: 500}}' >>files/config.yml {INSTALL_NODE} systemctl enable --now roadstead")
        keepalived = code_blocks("proxies.md", "## Two proxies")[0]
        for proxy in PROXIES:
            self.sh(f"scp -r setup/haproxy {proxy}:files")
            self.on(proxy, f"cat >/etc/keepalived/keepalived.conf <<'END'\n{keepalived}END")
            self.on(proxy, "install -m 600 files/* /etc/haproxy; systemctl enable --now haproxy keepalived")
        self.ca = self.sh("cat setup/ca/https-ca.pem")
        for address in [*(f"{node}:5000" for node in NODES), REGISTRY]:
            wait_for(address, Client(address, self.ca).ready)
        self.client = Client(REGISTRY, self.ca, f"admin:{PASSWORD}")

    def adopt(self) -> None:
        describe, adopt = guide("Adopt changes from the hosts")
        self.sh(f"sudo apt-get install --yes ./roadstead.deb\n{describe}")
        self.on(PROXY1, "mkdir /etc/prometheus")
        self.sh(f"sed -i 's/#prometheus.example.com/{PROXY1}/' setup/inventory.yml")
        self.sh(f"{SITE} --diff", fails_with="its own version of config.yml, environment, htpasswd")
        self.sh(f"{adopt.strip()} --diff -v", fails_with=f"{NODE3}/config.yml (tags.maxtags)")
        self.sh(f"echo '  tags: {{maxtags: 500}}' >>setup/setup.yml\n{adopt}")
        self.secrets.append(self.sh("cat setup/shared/secrets.key"))

    def upgrade_and_roll_back(self) -> None:
        upgrade = guide("Upgrade or roll back")[0]
        previous, level = self.versions(NODE1), self.status(NODE1)["feature_level"]
        current = {self.sh("roadstead version")}
        self.assertNotEqual(previous, current)
        for command, versions in [(upgrade, current), (upgrade.replace("=roadstead", "=previous"), previous), (upgrade, current)]:
            self.sh(command)
            self.assertEqual(self.versions(NODE1), versions)
        backups = [self.on(node, "find /var/backups -name '2*.backup' -size +0").split() for node in NODES]
        self.assertEqual(sum(map(len, backups)), 3)
        self.assertEqual(self.status(NODE1)["feature_level"], level)
        self.assert_members(*NODES)

    def change_settings_without_restart(self) -> None:
        preview, apply = guide("Change a setting")[0].splitlines()
        self.sh("sed -i s/48h/72h/ setup/setup.yml; echo for-bob | roadstead htpasswd bob >>setup/shared/htpasswd")
        contents = "find setup -type f | sort | xargs sha256sum"
        before = self.sh(contents)
        self.assertIn("config.yml (gc.backupretention)", self.sh(preview))
        self.assertEqual(self.sh(contents), before)
        self.assertNotIn("72h", self.on(NODE1, "cat /etc/roadstead/config.yml"))
        self.sh(f"{apply} --diff -v")
        for node in NODES:
            Client(f"{node}:5000", self.ca, "bob:for-bob").request("GET", "/v2/")
            self.assertRegex(self.on(node, "journalctl -u roadstead --grep 'configuration reloaded'"), "gc.backupretention")

    def make_mistakes(self) -> None:
        installed = self.on(NODE1, "sha256sum /etc/roadstead/*")
        self.sh("cp setup/setup.yml good.yml")
        for edit, message in [
            ("s/maxtags/maxtag/", "did you mean tags.maxtags?"),
            ("$a\\  policy: {file: /etc/roadstead/absent.yml}", "fail `roadstead config check`"),
            ("s/^host: registry/host: regsitry/", f"-e roadstead_drop_name={REGISTRY}"),
            (f"/- {NODE3}/d", f"lacks the member {NODE3}"),
            ("s/registry: 5000/registry: 5100/", "of a running node cannot change"),
        ]:
            self.sh(f"sed '{edit}' good.yml >setup/setup.yml; {SITE}", fails_with=message)
        self.set_s3_keys("setup/shared/environment", self.store.access_key, "mistyped")
        self.sh(f"cp good.yml setup/setup.yml; {SITE}", fails_with="The store cannot be used")
        self.sh("cp environment setup/shared")
        self.on(NODE3, "sed -i /^bob:/d /etc/roadstead/htpasswd")
        self.sh(SITE, fails_with="its own version of htpasswd")
        self.sh(f"{SITE} -e roadstead_overwrite=htpasswd")
        self.assertIn("bob:", self.on(NODE3, "cat /etc/roadstead/htpasswd"))
        self.sh(guide("Replace a failed node")[0], fails_with="This node is healthy")
        self.assertEqual(self.on(NODE1, "sha256sum /etc/roadstead/*"), installed)

    def skip_a_dead_node(self) -> None:
        self.on(NODE3, f"systemctl stop roadstead; {DISCONNECT}")
        self.sh(f"echo for-eve | roadstead htpasswd eve >>setup/shared/htpasswd; {SITE}", fails_with="UNREACHABLE")
        output = self.sh(f"{SITE} --limit '!{NODE3}'")
        self.assertIn(f"WARNING: a skipped host keeps its old files: {NODE3}", output)
        self.assertLess(len(output.splitlines()), 100)
        self.on(NODE3, "systemctl start ssh")
        self.sh(SITE)

    def interrupt_a_change_of_s3_keys(self) -> None:
        access_key, secret_key = "GK" + secrets.token_hex(12), secrets.token_hex(32)
        self.secrets.append(secret_key)
        garage = (tool("garage"), "-c", "garage.toml")
        self.store.run(*garage, "key", "import", "--yes", "-n", "new", access_key, secret_key)
        # The bucket's name is an alias that belongs to the first key.
        bucket = self.store.run(*garage, "bucket", "list").strip().splitlines()[-1].split()[0]
        self.store.run(*garage, "bucket", "allow", "--read", "--write", bucket, "--key", access_key)
        self.store.run(*garage, "bucket", "alias", "--local", access_key, bucket, "registry")
        self.set_s3_keys("setup/shared/environment", access_key, secret_key)
        self.sh(f"setsid {SITE} >interrupted.log 2>&1 &")
        # The second node then has the new file, and still runs with the old keys.
        wait_for("the new file", lambda: access_key in self.on(NODE2, "cat /etc/roadstead/environment"), 600)
        self.sh("kill -KILL -- -$!")
        finished = self.process(NODE1)
        self.sh(f"{SITE} --diff -v")
        self.assertEqual(self.process(NODE1), finished)
        self.store.run(*garage, "key", "delete", "--yes", self.store.access_key)

    def renew_certificates(self) -> None:
        self.sh(f"""certs="roadstead cluster certs --days 20 --folder"
            $certs https --ca setup/ca/https-ca.pem {REGISTRY} {NODE1},{REGISTRY}
            $certs peer --ca setup/ca/cluster-ca.pem {NODE1}
            cat https/{REGISTRY}.* >setup/haproxy/registry.pem
            for file in {{https,peer}}.{{pem,key}}; do cp ${{file%.*}}/{NODE1}.${{file#*.}} setup/nodes/{NODE1}/$file; done""")
        crontab = guide("Renew the certificates")[0]
        self.assertEqual(self.sh(f"env -i HOME=$HOME PATH=/usr/bin:/bin sh -c '{crontab.split(maxsplit=5)[5]}'"), "")
        served = {f"{proxy}:443": "haproxy/registry.pem" for proxy in PROXIES}
        served |= {f"{NODE1}:5000": f"nodes/{NODE1}/https.pem", f"{NODE1}:7400": f"nodes/{NODE1}/peer.pem"}
        for address, file in served.items():
            self.sh(f"openssl x509 -in setup/{file} -checkend {360 * 86400}")
            handshake = self.sh(f"openssl s_client -connect {address} || true")
            self.assertIn(self.sh(f"openssl x509 -in setup/{file}"), handshake)

    def renew_expired_certificates(self) -> None:
        """Existing connections outlive the certificates, but a renewed node accepts no expired one."""
        self.sh(f"printf '{SIGNING_SETTINGS}' >signing.cnf; touch index")
        for node in NODES:
            self.sh(f"""peer=setup/nodes/{node}/peer
                openssl x509 -x509toreq -copy_extensions copy -in $peer.pem -key $peer.key -out request.pem
                openssl ca -batch -notext -config signing.cnf -cert setup/ca/cluster-ca.pem -keyfile setup/ca/cluster-ca.key \\
                    -in request.pem -enddate $(date -ud '20 seconds' +%y%m%d%H%M%SZ) -out short.pem
                ssh {node} sudo tee /etc/roadstead/peer.pem <short.pem""")
        wait_for("the expiry", lambda: "will expire" in self.sh("openssl x509 -in short.pem -checkend 0 || true"))
        self.sh(f"{SITE} -e roadstead_overwrite=peer.pem")

    def refuse_a_late_rollback(self) -> None:
        self.on(NODE1, "roadstead cluster raise-feature-level 8 --address 127.0.0.1:5055")
        self.sh(f"{SITE} -e roadstead_package=previous.deb -e roadstead_timeout=20", fails_with=f"{NODE1} did not become healthy")
        self.sh(SITE)
        self.assertEqual(self.versions(NODE1), {self.sh("roadstead version")})

    def add_nodes(self) -> None:
        self.sh(f"sed -i '/- {NODE3}/a\\  - {NODE4}\\n  - {NODE5}' setup/setup.yml")
        self.assertIn(f"+    server node4 {NODE4}:5000", self.sh(f"{SITE} --check --diff"))
        self.sh(SITE)
        self.assert_members(*NODES, *SPARE_NODES)
        self.assertNotIn("restart_required", [condition["name"] for condition in self.status(NODE1)["conditions"]])

    def remove_nodes(self) -> None:
        remove = guide("Remove a node")[0].strip()
        self.sh(f"{remove} --check")
        self.assert_members(*NODES, *SPARE_NODES)
        self.sh(remove)
        self.on(NODE1, "test -d /var/lib/roadstead/metadata; ! systemctl is-enabled roadstead")
        self.on(NODE5, f"systemctl stop roadstead; {DISCONNECT}")
        self.sh(remove.replace(NODE1, NODE5))
        self.assert_members(NODE2, NODE3, NODE4)

    def replace_nodes(self) -> None:
        """Replaces a machine with one at another IP address, and then only a node's metadata."""
        replace = guide("Replace a failed node")[0]
        self.on(NODE2, f"systemctl stop roadstead; {DISCONNECT}")
        self.servers |= boot_servers(self.addCleanup, {NODE2: "10.0.0.32"})
        self.sh(SITE, fails_with=f"run replace.yml with -e roadstead_node={NODE2}")
        self.sh(replace)
        for proxy in PROXIES:
            wait_for("a check of the new address", lambda proxy=proxy: self.on(proxy, "ss -Hant dst 10.0.0.32:5000"))
        self.on(NODE4, "systemctl stop roadstead")
        self.sh(replace.replace(NODE2, NODE4))
        self.on(NODE4, "test -d /var/lib/roadstead/metadata.replaced-*")
        self.assert_members(NODE2, NODE3, NODE4)

    def replace_peer_ca(self) -> None:
        self.sh(f"cp -r setup/ca old-ca\n{guide('Replace the peer CA')[0]}")
        status = f"roadstead cluster status --address {NODE3}:7400 --ca setup/ca/cluster-ca.pem"
        self.sh(f"{status} --certificate setup/ca/operator.pem --key setup/ca/operator.key")
        self.sh(f"{status} --certificate old-ca/operator.pem --key old-ca/operator.key", fails_with=NODE3)

    def rotate_secrets_key(self) -> None:
        self.sh(f"echo {PASSWORD} | roadstead login https://{REGISTRY} --ca setup/ca/https-ca.pem --username admin --password-stdin")
        rule = f"kind: ReplicationRule, name: old, direction: pull, url: 'https://{NODE1}', repositories: [old/**]"
        self.sh(f'echo "{{{rule}, manual: true, username: robot, password: secret}}" | roadstead apply -f -')
        distribute, encrypt, drop = guide("Rotate the secrets key")
        self.sh(distribute)
        self.assertIn("updated", self.sh(encrypt))
        self.sh(drop)
        self.assertNotIn(self.sh("cat old.key"), self.on(NODE3, "cat /etc/roadstead/secrets.key"))
        self.assertRegex(self.sh("roadstead doctor"), r"ok +drift")

    def rebuild_the_directory(self) -> None:
        nodes, proxies = ",".join([NODE2, NODE3, NODE4]), ",".join(PROXIES.values())
        self.sh(f"mv setup lost; roadstead init setup --host {REGISTRY} --node {nodes} --proxy {proxies} --shared-directory /wrong")
        self.sh(SITE, fails_with=OLDER)
        self.assertEqual(self.sh(ADOPT).count("cannot be recovered"), 3)
        self.sh(f"{SITE} && cmp lost/shared/secrets.key setup/shared/secrets.key")

    def restore_onto_a_reinstalled_machine(self) -> None:
        self.on(NODE2, f"systemctl stop roadstead; {DISCONNECT}")
        self.servers |= boot_servers(self.addCleanup, {NODE2: "10.0.0.42"})
        self.sh(guide("Restore the registry")[0].splitlines()[0] + " -e roadstead_package=roadstead.deb")
        self.on(NODE3, "test -d /var/lib/roadstead/metadata.replaced-*")
        self.assertEqual([member["is_voter"] for member in self.status(NODE3)["members"]], [True] * 3)

    def lose_a_proxy(self) -> None:
        (active,) = [proxy for proxy in PROXIES if "10.0.0.10/" in self.on(proxy, "ip address")]
        self.on(active, "systemctl stop haproxy")
        wait_for("the other proxy", self.client.ready)
