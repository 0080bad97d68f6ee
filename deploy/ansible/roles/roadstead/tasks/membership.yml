- name: Require the ports and directories that the node was installed with
  ansible.builtin.assert:
    that: roadstead_host.record.layout | default(roadstead_layout) == roadstead_layout or not roadstead_host.is_active
    fail_msg: >-
      The ports and directories of a running node cannot change.
      It has {{ roadstead_host.record.layout | default('') }}; put these back in setup.yml.
    quiet: true

- name: Require every member to be in setup.yml
  when: roadstead_setup.is_cluster and roadstead_status.members | length > 1 and roadstead_status.has_quorum
  vars:
    roadstead_unlisted: >-
      {{ roadstead_status.members | map(attribute='address') | difference(roadstead_setup.nodes | map(attribute='address') | list) }}
  ansible.builtin.assert:
    that: roadstead_unlisted | length == 0
    fail_msg: >-
      setup.yml lacks the member {{ roadstead_unlisted | join(', ') }}.
      Add it to `nodes`, or run remove.yml with -e roadstead_node=HOST.
    quiet: true

- name: Require every member to have its data
  when: not roadstead_adopts
  ansible.builtin.assert:
    that: roadstead_host.has_data or roadstead_own.address not in roadstead_members
    fail_msg: >-
      This member has no data in {{ roadstead_metadata }}.
      Mount its disk, or run replace.yml with -e roadstead_node={{ inventory_hostname }}.
    quiet: true

- name: Group the nodes by their state
  ansible.builtin.group_by:
    key: roadstead_{{ roadstead_status.state }}
  changed_when: false
