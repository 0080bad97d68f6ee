- name: Require the inventory of a setup
  ansible.builtin.assert:
    that: inventory_dir is defined and (inventory_dir ~ '/setup.yml') is file
    fail_msg: Pass -i SETUP/inventory.yml. If the directory lacks that file, run `roadstead init --update SETUP`.
    quiet: true

- name: Name this run
  when: roadstead_this_run is not defined
  vars:
    roadstead_user: "{{ lookup('ansible.builtin.pipe', 'echo $(id -un)@$(uname -n)') }}"
  ansible.builtin.set_fact:
    roadstead_this_run: "{{ roadstead_user }}:{{ roadstead_home }} at {{ now(utc=true, fmt='%F %T UTC') }} (run {{ 1000000000 | random }})"

- name: Remove the copy of an earlier run
  ansible.builtin.import_tasks: clean.yml

- name: Copy the setup for check mode
  when: ansible_check_mode
  ansible.builtin.shell:
    chdir: "{{ roadstead_home }}"
    cmd: |
      set -e
      mkdir -m 700 .check
      for name in setup.yml setup.schema.json inventory.yml README.txt .gitignore .checksums.json ca shared nodes haproxy prometheus; do
        [ ! -e "$name" ] || cp -RLp "$name" .check
      done
  check_mode: false
  changed_when: false

- name: Update the setup
  ansible.builtin.import_tasks: update.yml
