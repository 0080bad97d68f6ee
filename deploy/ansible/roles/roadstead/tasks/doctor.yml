- name: Check the registry from one node
  when: inventory_hostname == ansible_play_hosts[0] and not ansible_check_mode
  block:
    - name: Run doctor
      ansible.builtin.command:
        argv: "{{ roadstead_cli + ['doctor'] + roadstead_admin_options }}"
      register: roadstead_doctor
      changed_when: false
      failed_when: false

    - name: Show the findings, now that the hosts are up to date
      ansible.builtin.debug:
        msg: "{{ roadstead_doctor.stdout_lines | reject('match', 'ok |$') | list + roadstead_doctor.stderr_lines }}"
      failed_when: roadstead_doctor.rc != 0

- name: Repeat the warnings about the setup and the configuration
  vars:
    roadstead_warnings: >-
      {{ (hostvars.localhost.roadstead_updated.warnings
          + ansible_play_hosts | map('extract', hostvars) | map(attribute='roadstead_check_warnings', default=[]) | flatten)
         | map('regex_replace', '^ *(warning:|WARN)? *', 'WARNING: ') | unique | list }}
  when: inventory_hostname == ansible_play_hosts[0] and roadstead_warnings | length > 0
  ansible.builtin.debug:
    msg: "{{ roadstead_warnings }}"

- name: Remove the copy of the setup
  when: inventory_hostname == ansible_play_hosts[0] and ansible_check_mode
  delegate_to: localhost
  become: false
  ansible.builtin.import_tasks: clean.yml
