- name: Restore the metadata on the first node
  when: not ansible_check_mode
  vars:
    roadstead_is_first: "{{ inventory_hostname == ansible_play_hosts_all[0] }}"
    roadstead_copy: "{{ roadstead_scratch }}/restore.backup"
    roadstead_restore_command: >-
      {{ roadstead_staged_cli + ['cluster', 'restore', '--config', roadstead_config_file]
         + (['--from-store'] if roadstead_from == 'store' else [roadstead_copy]) + (['--at=' ~ roadstead_at] if roadstead_at else []) }}
  block:
    - name: Copy the backup
      when: roadstead_is_first and roadstead_from != 'store'
      ansible.builtin.copy:
        src: "{{ roadstead_from | expanduser | realpath }}"
        dest: "{{ roadstead_copy }}"
        owner: roadstead
        mode: "0600"
      diff: false
      changed_when: false

    - name: Try the restore
      when: roadstead_is_first
      ansible.builtin.command:
        argv: "{{ roadstead_restore_command + ['--dry-run'] }}"
      register: roadstead_trial
      changed_when: false
      failed_when: false

    # Status 8 means that the store lacks some blobs, which the report lists.
    - name: Stop if it would fail
      when: roadstead_trial.rc | default(0) not in [0, 8]
      ansible.builtin.fail:
        msg: "{{ ['The restore would fail. No service was changed.'] + roadstead_trial.stderr_lines }}"

    - name: Stop the nodes
      ansible.builtin.import_tasks: disable.yml

    - name: Create the data directory
      when: roadstead_is_first and not roadstead_host.has_data
      ansible.builtin.file:
        path: "{{ roadstead_setup.data_dir }}"
        state: directory
        owner: roadstead
        mode: "0700"

    - name: Restore, and keep the old metadata
      when: roadstead_is_first
      ansible.builtin.shell: |
        new={{ roadstead_metadata | quote }} old={{ roadstead_metadata | quote }}.replaced-{{ roadstead_stamp }}
        [ ! -e "$new" ] || mv -T "$new" "$old" || exit
        {{ roadstead_restore_command | map('quote') | join(' ') }} 2>&1
        status=$?
        [ -e "$new" ] || [ ! -e "$old" ] || mv -T "$old" "$new"
        exit $status
      register: roadstead_restored
      changed_when: true
      failed_when: false

    - name: Show the result
      when: roadstead_is_first
      ansible.builtin.debug:
        msg: >-
          {{ roadstead_restored.stdout_lines | select | list + roadstead_restored.stderr_lines
             + ([] if roadstead_restored.rc in [0, 8] else ['The nodes are stopped. Run restore.yml again, or site.yml to start them.']) }}
      failed_when: roadstead_restored.rc not in [0, 8]

    - name: Move the metadata of the other nodes aside
      when: not roadstead_is_first and roadstead_host.has_data
      ansible.builtin.command:
        argv: [mv, -T, "{{ roadstead_metadata }}", "{{ roadstead_metadata }}.replaced-{{ roadstead_stamp }}"]
      changed_when: true
