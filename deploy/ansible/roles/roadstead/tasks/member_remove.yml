- name: Find another node that has a quorum
  ansible.builtin.set_fact:
    roadstead_remover: "{{ roadstead_witnesses | map(attribute='host') | reject('eq', roadstead_node) | first | default('') }}"
    roadstead_removed_member: "{{ roadstead_node_address }}"

- name: Require a quorum
  ansible.builtin.assert:
    that: roadstead_remover != ''
    fail_msg: No other node has a quorum. Start the nodes, or see docs/guides/recovery.md#a-lost-quorum
    quiet: true

- name: Require a known node
  ansible.builtin.assert:
    that: roadstead_node in roadstead_listed or roadstead_node_address in roadstead_members
    fail_msg: >-
      {{ roadstead_node }} is neither a member nor in setup.yml, which has {{ roadstead_listed | join(', ') }}.
      If it has already been removed, site.yml updates the other hosts.
    quiet: true

- name: Remove the member
  when: inventory_hostname == roadstead_remover and roadstead_node_address in roadstead_members
  block:
    - name: Wait until the cluster can spare the member
      ansible.builtin.command:
        argv: "{{ roadstead_cli + ['cluster', 'ok-to-stop', roadstead_node_address, '--wait=' ~ roadstead_timeout ~ 's'] + roadstead_admin_options }}"
      check_mode: false
      changed_when: false

    - name: Remove the member from the cluster
      ansible.builtin.command:
        argv: "{{ roadstead_cli + ['cluster', 'remove', '--yes', roadstead_node_address] + roadstead_admin_options }}"
      changed_when: true
