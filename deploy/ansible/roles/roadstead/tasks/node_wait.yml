- name: Wait until the node is healthy
  block:
    # The loop runs on the host, because Ansible reports each of its own retries as a failure. A node
    # needs up to 7 seconds to notice that it is sick, so one success after a start proves little.
    - name: Wait until the node stays ready
      ansible.builtin.command:
        cmd: sh
        stdin: |
          end=$(($(date +%s) + {{ roadstead_timeout | int }})) passed=0
          while [ "$passed" -lt {{ 8 if roadstead_plan.restart else 3 }} ]; do
            sleep 1
            if reason=$({{ roadstead_health_command | map('quote') | join(' ') }} 2>&1 </dev/null); then
              passed=$((passed + 1))
            elif [ "$(date +%s)" -ge "$end" ] || systemctl --quiet is-failed roadstead; then
              echo "$reason" >&2
              exit 1
            else
              passed=0
            fi
          done
      changed_when: false

    # A sick node stays ready if it forwards its clients, or if no other node is better.
    - name: Wait until the node votes and has no new error
      ansible.builtin.command:
        argv: "{{ roadstead_status_command }}"
      register: roadstead_after
      until: >-
        roadstead_after.rc == 0
        and (roadstead_after.stdout | from_json).answered_by
          in (roadstead_after.stdout | from_json).members | selectattr('is_voter') | map(attribute='node')
        and (roadstead_after.stdout | from_json).answered_by
          not in (roadstead_after.stdout | from_json).conditions | selectattr('severity', 'eq', 'error')
            | rejectattr('name', 'in', [] if roadstead_host.record.is_unfinished is defined else roadstead_status.errors)
            | map(attribute='node')
      retries: "{{ roadstead_timeout | int // 5 + 1 }}"
      delay: 5
      changed_when: false

  rescue:
    - name: Read the log of the node
      ansible.builtin.command: journalctl --unit=roadstead --lines=15 --output=cat --no-pager
      register: roadstead_log
      changed_when: false

    - name: Show the log of the node
      ansible.builtin.debug:
        var: roadstead_log.stdout_lines

- name: Stop at the unhealthy node
  when: roadstead_log is defined
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} did not become healthy, so no further host was changed.
      Correct the cause or undo your change, and run the playbook again.
