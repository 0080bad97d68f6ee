- name: Add the nodes to the inventory
  ansible.builtin.add_host:
    name: "{{ item }}"
    groups: roadstead_nodes
  loop: "{{ roadstead_listed | reject('in', groups.roadstead_leaving | default([])) | list }}"
  changed_when: false

- name: Add the proxies to the inventory
  ansible.builtin.add_host:
    name: "{{ item }}"
    groups: roadstead_proxies
  loop: "{{ roadstead_setup.proxies }}"
  changed_when: false

- name: Require a node
  ansible.builtin.assert:
    that: groups.roadstead_nodes | default([]) | length > 0
    fail_msg: The last node cannot be removed.
    quiet: true
