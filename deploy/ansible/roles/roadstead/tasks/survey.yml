- name: Read what is installed
  ansible.builtin.command:
    argv: [sh, -s, "{{ roadstead_service }}", "{{ roadstead_record }}", "{{ roadstead_target }}", "{{ roadstead_metadata }}"]
    stdin: "{{ lookup('ansible.builtin.file', 'survey.sh') }}"
  register: roadstead_survey
  check_mode: false
  changed_when: false

- name: Keep the result
  ansible.builtin.set_fact:
    roadstead_surveys: "{{ roadstead_surveys | default({}) | combine({roadstead_part: roadstead_survey.stdout | from_json}) }}"
