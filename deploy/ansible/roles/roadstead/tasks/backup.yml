- name: Note whether a node with data gets another package
  ansible.builtin.set_fact:
    roadstead_is_upgraded: "{{ roadstead_plan.package and roadstead_host.has_data }}"
    roadstead_backup_file: "{{ roadstead_backup_directory }}/{{ roadstead_stamp }}.backup"

# If no node serves, the package may be the remedy, so the run continues.
- name: Take a backup on one node
  vars:
    roadstead_running: "{{ groups.roadstead_ready | default([]) + groups.roadstead_sick | default([]) }}"
  when:
    - ansible_play_hosts | map('extract', hostvars, 'roadstead_is_upgraded') is any
    - inventory_hostname in roadstead_running[:1]
  block:
    - name: Create the directory for backups
      ansible.builtin.file:
        path: "{{ roadstead_backup_directory }}"
        state: directory
        mode: "0700"

    - name: Back up the metadata
      ansible.builtin.command:
        argv: "{{ roadstead_cli + ['cluster', 'backup', roadstead_backup_file] + roadstead_admin_options }}"
      changed_when: true

    - name: Show where the backup is
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }}:{{ roadstead_backup_file }}"
