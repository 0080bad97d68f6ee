- name: Update the node
  when: roadstead_plan.work and not ansible_check_mode
  ansible.builtin.include_tasks: node_update.yml
