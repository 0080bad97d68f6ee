# adopt.yml replaces a file of the setup only if it has not been edited since.
- name: Note the installed files in the setup
  delegate_to: localhost
  become: false
  vars:
    roadstead_prefix: "{{ 'nodes/' ~ inventory_hostname if roadstead_is_node else 'haproxy' }}/"
  ansible.builtin.shell:
    chdir: "{{ roadstead_directory }}"
    cmd: cat >>shared/.installed
    stdin: "{{ roadstead_plan.record.files | map('regex_replace', '^', roadstead_prefix) | join(' ') }}"
  changed_when: false

- name: Record what is installed
  ansible.builtin.copy:
    content: "{{ roadstead_plan.record | to_json }}"
    dest: "{{ roadstead_record }}"
    mode: "0600"
  diff: false
  changed_when: false
