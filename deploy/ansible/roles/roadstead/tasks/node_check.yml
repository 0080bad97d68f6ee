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
    # The command sees the staged files at their final paths, as the service's user.
    - name: Check the configuration with the binary that will run
      vars:
        roadstead_arguments:
          - --property=BindReadOnlyPaths={{ roadstead_staged }}:{{ roadstead_target }}
          - --property=EnvironmentFile=-{{ roadstead_staged }}/environment
          - env
          - "{{ roadstead_scratch ~ '/usr/bin/roadstead' if roadstead_plan.package else roadstead_host.program }}"
          - config
          - check
          - "{{ roadstead_target }}/config.yml"
      ansible.builtin.command:
        argv: "{{ roadstead_as_service + roadstead_arguments }}"
      register: roadstead_check
      changed_when: false
      failed_when: false

    - name: Stop if the node would not start
      when: roadstead_check.rc != 0
      ansible.builtin.fail:
        msg: "{{ ['The new files fail `roadstead config check`. No service was changed.'] + roadstead_check.stderr_lines }}"

    - name: Keep the warnings for the end of the run
      ansible.builtin.set_fact:
        roadstead_check_warnings: "{{ roadstead_check.stderr_lines }}"
