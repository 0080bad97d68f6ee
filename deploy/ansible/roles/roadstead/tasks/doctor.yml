- name: Check the registry from one node
  when: inventory_hostname == ansible_play_hosts[0] and not ansible_check_mode
  block:
    - name: Run doctor
      ansible.builtin.command:
        argv: "{{ roadstead_cli + ['doctor'] + roadstead_admin_options }}"
      register: roadstead_doctor
      changed_when: false
      failed_when: false

    # The operator knows that a host which --limit skips is down.
    - name: Show the findings, now that the hosts are up to date
      vars:
        roadstead_skipped: "{{ roadstead_listed | difference(ansible_play_hosts) }}"
        roadstead_skipped_names: "{{ roadstead_skipped | map('regex_escape') | join('|') }}"
        roadstead_errors: "{{ roadstead_doctor.stdout_lines | select('match', 'error ') | list }}"
        roadstead_is_expected: >-
          {{ roadstead_doctor.rc == 8 and roadstead_skipped | length > 0
             and roadstead_errors | reject('search', '[ [](' ~ roadstead_skipped_names ~ ')]?:') | list | length == 0 }}
      ansible.builtin.debug:
        msg: >-
          {{ roadstead_doctor.stdout_lines | reject('match', 'ok |$') | list + roadstead_doctor.stderr_lines
             + roadstead_skipped | map('regex_replace', '^', 'WARNING: a skipped host keeps its old files: ') | list }}
      failed_when: roadstead_doctor.rc != 0 and not roadstead_is_expected

- name: Remove the copy of the setup
  when: inventory_hostname == ansible_play_hosts[0] and ansible_check_mode
  delegate_to: localhost
  become: false
  ansible.builtin.import_tasks: clean.yml
