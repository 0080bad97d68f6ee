- name: Derive the files and renew the certificates
  ansible.builtin.command:
    argv: >-
      {{ [roadstead_command, 'init', '--update', '--output=json', '--drop-name=' ~ roadstead_drop_name, roadstead_directory]
         + roadstead_update_options }}
  register: roadstead_update
  check_mode: false
  changed_when: false
  failed_when: false

# Status 8 means that adopted hosts differ, which adopt.yml reports last.
- name: Stop if the setup is invalid
  when: roadstead_update.rc not in [0, 8]
  ansible.builtin.fail:
    msg: "{{ roadstead_update.stderr_lines | default(roadstead_update.msg, true) }}"

- name: Read the result
  ansible.builtin.set_fact:
    roadstead_updated: "{{ roadstead_update.stdout | from_json }}"
    roadstead_history: "{{ lookup('ansible.builtin.file', roadstead_directory ~ '/shared/.history').splitlines() }}"

- name: Show the changes and warnings of the setup
  when: (roadstead_updated.changes + roadstead_updated.warnings) | length > 0
  ansible.builtin.debug:
    msg: "{{ roadstead_updated.changes + roadstead_updated.warnings | map('regex_replace', '^', 'WARNING: ') | list }}"
  changed_when: roadstead_updated.changes | length > 0
