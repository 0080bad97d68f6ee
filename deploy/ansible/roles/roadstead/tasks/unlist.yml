# The context of a diff could show a secret.
- name: Delete the node's line from setup.yml
  ansible.builtin.replace:
    path: "{{ roadstead_home }}/setup.yml"
    regexp: '(?i)^(nodes:.*\n(?:(?:[ #\r-].*)?\n)*?) *- +["'']?{{ roadstead_node | regex_escape }}["'']?[ \t\r]*(?:#.*)?(?:\n|\Z)'
    replace: '\1'
  register: roadstead_unlisting
  diff: false

- name: Require that setup.yml no longer has the node
  ansible.builtin.assert:
    that: roadstead_unlisting is changed or roadstead_node not in roadstead_listed
    fail_msg: "{{ roadstead_node }} has left the cluster, but has no line of its own in setup.yml. Delete it from `nodes`, and run site.yml."
    quiet: true
