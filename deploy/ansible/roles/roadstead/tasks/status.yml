- name: Ask whether the node is ready
  ansible.builtin.command:
    argv: "{{ roadstead_health_command }}"
  register: roadstead_health
  check_mode: false
  changed_when: false
  failed_when: false

- name: Ask for the status of its cluster
  ansible.builtin.command:
    argv: "{{ roadstead_status_command }}"
  register: roadstead_response
  check_mode: false
  changed_when: false
  failed_when: false

# A renewed node refuses peers whose certificates have expired, so those nodes are updated together.
- name: Keep the status
  vars:
    roadstead_is_ready: "{{ roadstead_health.rc == 0 and 'certificate expired' not in roadstead_response.stderr }}"
    roadstead_reported: "{{ roadstead_response.stdout | from_json if roadstead_response.stdout else {} }}"
  ansible.builtin.set_fact:
    roadstead_status:
      host: "{{ inventory_hostname }}"
      state: "{{ 'ready' if roadstead_is_ready else 'sick' if roadstead_reported.has_quorum | default(false) else 'down' }}"
      has_quorum: "{{ roadstead_reported.has_quorum | default(false) }}"
      # In check mode, a member that would have been removed is still there.
      members: >-
        {{ roadstead_reported.members | default([])
           | rejectattr('address', 'eq', roadstead_removed_member | default('') if ansible_check_mode else '') | list }}
      errors: >-
        {{ roadstead_reported.conditions | default([]) | selectattr('severity', 'eq', 'error')
           | selectattr('node', 'eq', roadstead_reported.answered_by | default(0)) | map(attribute='name') | list }}
