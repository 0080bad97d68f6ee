# The setup. Check mode updates a copy of it.
roadstead_home: "{{ hostvars.localhost.inventory_dir }}"
roadstead_directory: "{{ roadstead_home ~ ('/.check' if ansible_check_mode else '') }}"
roadstead_setup: "{{ hostvars.localhost.roadstead_updated }}"
roadstead_listed: "{{ roadstead_setup.nodes | map(attribute='host') | list }}"
roadstead_own: "{{ roadstead_setup.nodes | selectattr('host', 'eq', inventory_hostname) | first }}"
roadstead_release: "{{ hostvars.localhost.roadstead_found_package | default({}) }}"
roadstead_node_address: >-
  {{ '[' ~ roadstead_node ~ ']' if ':' in roadstead_node else roadstead_node }}:{{ roadstead_setup.ports.peer }}

# What differs between a node and a proxy. One host can be both.
roadstead_is_node: "{{ roadstead_part == 'node' }}"
roadstead_service: "{{ 'roadstead' if roadstead_is_node else 'haproxy' }}"
roadstead_source: "{{ roadstead_directory }}/{{ 'nodes/' ~ inventory_hostname if roadstead_is_node else 'haproxy' }}"
roadstead_fetched: "{{ 'nodes' if roadstead_is_node else 'proxies' }}/{{ inventory_hostname }}"
roadstead_target: "{{ roadstead_setup.config_dir if roadstead_is_node else '/etc/haproxy' }}"
roadstead_wanted: "{{ roadstead_own.files if roadstead_is_node else roadstead_setup.proxy_files }}"
roadstead_host: "{{ roadstead_surveys[roadstead_part] }}"

# Paths on a host. Staged files are on the file system of their targets, so that they can be renamed.
roadstead_staged: "{{ roadstead_target }}.staged"
roadstead_state: /var/lib/roadstead-ansible
roadstead_record: "{{ roadstead_state }}/{{ roadstead_part }}.json"
roadstead_scratch: "{{ roadstead_state }}/{{ roadstead_part }}.staged"
roadstead_previous: "{{ roadstead_state }}/{{ roadstead_part }}.previous"
roadstead_metadata: "{{ roadstead_setup.data_dir }}/metadata"
roadstead_item_path: "{{ '/etc/systemd/system' if item == 'roadstead.service' else roadstead_target }}/{{ item }}"

# Commands on a node. The PATH of sudo may lack the tarball's directory.
roadstead_cli: [env, "PATH=/usr/local/bin:/usr/bin", roadstead]
roadstead_as_service: [sh, -c, "{{ lookup('ansible.builtin.file', 'as_service.sh') }}", sh]
roadstead_config_file: "{{ roadstead_target }}/config.yml"
roadstead_health_command: "{{ roadstead_as_service + [roadstead_target] * 2 + roadstead_cli + ['health', roadstead_config_file] }}"
# The binary that will run, with the staged files at their final paths.
roadstead_staged_cli: >-
  {{ roadstead_as_service + [roadstead_staged, roadstead_target]
     + [roadstead_scratch ~ '/usr/bin/roadstead' if roadstead_plan.package else roadstead_host.program] }}
roadstead_status_command: "{{ roadstead_cli + ['cluster', 'status', '--output=json'] + roadstead_admin_options }}"
roadstead_peer_options:
  - --address={{ roadstead_own.address }}
  - --ca={{ roadstead_target }}/cluster-ca.pem
  - --certificate={{ roadstead_target }}/peer.pem
  - --key={{ roadstead_target }}/peer.key

# The nodes that have a quorum, and the members that they report.
roadstead_witnesses: >-
  {{ ansible_play_hosts | map('extract', hostvars, 'roadstead_status') | selectattr('has_quorum') | list }}
roadstead_members: "{{ roadstead_witnesses | map(attribute='members') | flatten | map(attribute='address') | unique | list }}"

# Files, as NAME=CHECKSUM.
roadstead_wanted_files: "{{ roadstead_wanted | dictsort | map('join', '=') | list }}"
roadstead_present_files: "{{ roadstead_host.files | dictsort | map('join', '=') | list }}"
roadstead_recorded_files: "{{ roadstead_host.record.files | default([]) }}"

# A run that changes a host leaves its name there, and in the setup's history. Release 0.6 left only
# checksums, with which `init --update` starts a history. It has none of certificates.
roadstead_run: "{{ hostvars.localhost.roadstead_this_run }}"
roadstead_marks: >-
  {{ [roadstead_host.record.revision] if roadstead_host.record.revision is defined
     else roadstead_recorded_files | intersect(roadstead_present_files) | reject('match', '(https|peer|registry)[.](pem|key)=')
       | map('regex_replace', '.*=', '') | list }}
roadstead_missed: "{{ roadstead_marks | difference(hostvars.localhost.roadstead_history) }}"
# The files of the hosts that adopt.yml has neither taken nor been told to discard.
roadstead_unresolved: "{{ roadstead_setup.differences | map('basename') | difference(roadstead_overwrite.split(',')) }}"
roadstead_stamp: "{{ now(utc=true, fmt='%Y%m%dT%H%M%SZ') }}"

# What the other hosts rely on while a node runs.
roadstead_layout: >-
  ports.registry {{ roadstead_setup.ports.registry }}, ports.peer {{ roadstead_setup.ports.peer }},
  ports.admin {{ roadstead_setup.ports.admin }}, configdir {{ roadstead_setup.config_dir }}
  and datadir {{ roadstead_setup.data_dir }}

# What plan.yml has decided for this host.
roadstead_plan: "{{ roadstead_plans[roadstead_part] }}"
