- name: Require the name of a node
  ansible.builtin.assert:
    that: roadstead_node != ''
    fail_msg: Pass -e roadstead_node=HOST.
    quiet: true

- name: Keep the node apart from the others
  ansible.builtin.add_host:
    name: "{{ roadstead_node }}"
    groups: roadstead_leaving
  changed_when: false
