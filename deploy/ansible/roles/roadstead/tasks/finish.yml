- name: Record what is installed
  ansible.builtin.copy:
    content: "{{ roadstead_plan.record | to_json }}"
    dest: "{{ roadstead_record }}"
    mode: "0600"
  diff: false
  changed_when: false
