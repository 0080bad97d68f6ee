# The .deb or tarball to install. The setup keeps a copy, which later runs use.
roadstead_package: ""
# The host that remove.yml or replace.yml acts on.
roadstead_node: ""
# Whether to restart every node, and reload every proxy, without a change.
roadstead_restart: false
# Names of files, separated by commas, whose edits on the hosts may be discarded.
roadstead_overwrite: ""
# Names of the registry, separated by commas, that clients no longer use.
roadstead_drop_name: ""
# What restore.yml restores: `store`, or a backup file on this machine. With `store`, optionally a time.
roadstead_from: ""
roadstead_at: ""
# Seconds to wait until a node may stop, and until it is healthy again.
roadstead_timeout: 120
# The ID for a new user `roadstead`. Nodes that share a directory need the same.
roadstead_uid: ""
roadstead_backup_directory: /var/backups/roadstead
roadstead_prometheus_file: /etc/prometheus/roadstead.json
# The command on the machine that runs Ansible.
roadstead_command: roadstead
# How root on a node reaches that node. The peer port also works with cluster.admin.requireauth.
roadstead_admin_options: >-
  {{ roadstead_peer_options if roadstead_setup.is_cluster else ['--address', roadstead_setup.local_admin] }}

# The playbooks set these.
roadstead_part: node
roadstead_update_options: []
roadstead_adopts: false
