- name: Require a node of the setup
  ansible.builtin.assert:
    that: roadstead_node in ansible_play_hosts
    fail_msg: "Pass -e roadstead_node=HOST with one of {{ ansible_play_hosts | join(', ') }}."
    quiet: true

- name: Require a node that has failed
  when: inventory_hostname == roadstead_node
  ansible.builtin.assert:
    that: roadstead_status.state != 'ready'
    fail_msg: This node is healthy. To replace it anyway, stop it first. To finish a replacement, run site.yml.
    quiet: true

- name: Check that the hosts can be updated
  ansible.builtin.import_tasks: plan.yml

- name: Remove the old member
  ansible.builtin.import_tasks: member_remove.yml

- name: Empty the node
  when: inventory_hostname == roadstead_node and roadstead_host.has_data
  block:
    - name: Stop the node
      when: "'roadstead.service' in roadstead_host.files"
      ansible.builtin.import_tasks: disable.yml

    - name: Move its metadata aside
      ansible.builtin.command:
        argv: [mv, -T, "{{ roadstead_metadata }}", "{{ roadstead_metadata }}.replaced-{{ roadstead_stamp }}"]
      changed_when: true
