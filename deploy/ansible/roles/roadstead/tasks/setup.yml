- name: Require the inventory of a setup
  ansible.builtin.assert:
    that: inventory_dir is defined and (inventory_dir ~ '/setup.yml') is file
    fail_msg: Pass -i SETUP/inventory.yml. If the directory lacks that file, run `roadstead init --update SETUP`.
    quiet: true

- name: Remove the copy of an earlier run
  ansible.builtin.import_tasks: clean.yml

- name: Copy the setup for check mode
  when: ansible_check_mode
  ansible.builtin.shell:
    chdir: "{{ roadstead_home }}"
    cmd: |
      set -e
      mkdir -m 700 .check
      for name in setup.yml inventory.yml README.txt .checksums.json ca shared nodes haproxy prometheus; do
        [ ! -e "$name" ] || cp -RLp "$name" .check
      done
  check_mode: false
  changed_when: false

- name: Update the setup
  ansible.builtin.import_tasks: update.yml
