- name: Begin the update
  ansible.builtin.import_tasks: begin.yml

- name: Create the data directory
  when: not roadstead_host.has_data
  ansible.builtin.file:
    path: "{{ roadstead_setup.data_dir }}"
    state: directory
    owner: roadstead
    mode: "0700"

# The module `apt` would download python3-apt, and skip another build of the same version.
- name: Install the package
  when: roadstead_plan.package
  ansible.builtin.shell:
    chdir: "{{ roadstead_scratch }}"
    cmd: |
      if [ -e roadstead.deb ]; then
        DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install --yes --reinstall --allow-downgrades \
          -o DPkg::Lock::Timeout=120 -o DPkg::Options::=--force-confold ./roadstead.deb
      else
        tar -xf roadstead.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir
      fi
  changed_when: true

- name: Install the files
  ansible.builtin.import_tasks: install.yml

- name: Wait until the cluster can spare the node
  when:
    - roadstead_plan.restart and roadstead_status.state != 'down'
    - roadstead_listed | length > 1
  ansible.builtin.command:
    argv: "{{ roadstead_cli + ['cluster', 'ok-to-stop', roadstead_own.address, '--wait=' ~ roadstead_timeout ~ 's'] + roadstead_admin_options }}"
  changed_when: false

- name: Restart or reload the node
  ansible.builtin.systemd:
    name: roadstead
    state: "{{ 'restarted' if roadstead_plan.restart else 'reloaded' }}"
    enabled: true
    daemon_reload: "{{ roadstead_plan.restart }}"

- name: Wait for the node
  ansible.builtin.import_tasks: node_wait.yml

- name: Finish the update
  ansible.builtin.import_tasks: finish.yml
