- name: Check the registry from one node
  when: inventory_hostname == ansible_play_hosts[0] and not ansible_check_mode
  block:
    - name: Run doctor
      ansible.builtin.command:
        argv: "{{ roadstead_cli + ['doctor'] + roadstead_admin_options }}"
      register: roadstead_doctor
      changed_when: false
      failed_when: false

    # The operator knows that a host which --limit skips is down, and that a restore is unverified.
    - name: Show the findings, now that the hosts are up to date
      vars:
        roadstead_skipped: "{{ roadstead_listed | difference(ansible_play_hosts) }}"
        roadstead_errors: "{{ roadstead_doctor.stdout_lines | select('match', 'error ') | reject('search', roadstead_expected) | list }}"
        roadstead_expected: >-
          {{ 'at [^0-9a-z]?(' ~ roadstead_skipped | map('regex_escape') | join('|') ~ ')]?:[0-9]'
             ~ ('|roadstead verify|review-restore' if roadstead_restored is defined else '') }}
      ansible.builtin.debug:
        msg: >-
          {{ roadstead_doctor.stdout_lines | reject('match', 'ok |$') | list + roadstead_doctor.stderr_lines
             + roadstead_skipped | map('regex_replace', '^', 'WARNING: a skipped host keeps its old files: ') | list }}
      failed_when: roadstead_doctor.rc not in [0, 8] or roadstead_errors | length > 0

- name: Remove the copy of the setup
  when: inventory_hostname == ansible_play_hosts[0] and ansible_check_mode
  delegate_to: localhost
  become: false
  ansible.builtin.import_tasks: clean.yml
