# Two runs that start together meet at the first host, and one of them gets all.
- name: Keep other runs off the host
  when: not ansible_check_mode
  roadstead_lock:
    owner: "{{ roadstead_run }}"
  throttle: 1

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

- name: Require a setup that descends from the one that the host last got
  when: roadstead_missed | length > 0 and not roadstead_adopts
  ansible.builtin.fail:
    msg: >-
      {{ roadstead_home }} is an older copy of the setup, or another setup, so nothing was changed.
      This host last got {{ roadstead_host.record.revision | default('other files from the playbooks of release 0.6') }}.
      Use that newer copy, or run adopt.yml to bring this one up to date.
