- name: Stage the package
  when: roadstead_plan.package and not ansible_check_mode
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ roadstead_release.path }}"
        dest: "{{ roadstead_scratch }}/{{ roadstead_release.name }}"
        mode: "0644"
      diff: false
      changed_when: false

    - name: Unpack the package
      ansible.builtin.shell:
        chdir: "{{ roadstead_scratch }}"
        cmd: |
          if [ -e roadstead.deb ]; then
            dpkg-deb --extract roadstead.deb .
          else
            mkdir -m 755 usr && tar -xf roadstead.tar.gz -C usr --strip-components=1
          fi
      changed_when: false

- name: Check the staged files
  when: roadstead_plan.work and not ansible_check_mode
  block:
    - name: Check the configuration with the binary that will run
      ansible.builtin.command:
        argv: "{{ roadstead_staged_cli + ['config', 'check', roadstead_config_file] }}"
      register: roadstead_check
      changed_when: false
      failed_when: false

    - name: Stop if the node would not start
      when: roadstead_check.rc != 0
      ansible.builtin.fail:
        msg: "{{ ['The new files fail `roadstead config check`. No service was changed.'] + roadstead_check.stderr_lines }}"

    - name: Show the warnings of the configuration
      when: roadstead_restored is not defined and roadstead_check.stderr != '' and roadstead_check.stderr not in roadstead_earlier
      vars:
        roadstead_earlier: >-
          {{ ansible_play_hosts[:ansible_play_hosts.index(inventory_hostname)] | map('extract', hostvars)
             | map(attribute='roadstead_check.stderr', default='') | list }}
      ansible.builtin.debug:
        msg: "{{ roadstead_check.stderr_lines | map('regex_replace', '^ *(warning:|WARN)? *', 'WARNING: ') | list }}"

    # The command probes the store as a start does. A node that does not serve has nothing to lose by a restart.
    - name: Try the store with the new settings
      when: roadstead_plan.restart and roadstead_status.state == 'ready'
      ansible.builtin.command:
        argv: "{{ roadstead_staged_cli + ['cluster', 'restore', '--list', '--config', roadstead_config_file] }}"
      register: roadstead_store
      changed_when: false
      failed_when: false

    - name: Stop if the node would lose its store
      when: roadstead_store.rc | default(0) != 0
      ansible.builtin.fail:
        msg: "{{ ['The store cannot be used with the new files. No service was changed.'] + roadstead_store.stderr_lines }}"
