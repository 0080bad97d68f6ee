- name: Update the node
  when: roadstead_plan.work and not ansible_check_mode
  ansible.builtin.include_tasks: node_update.yml

# A package that fails on the first node must not return in the next run.
- name: Keep the package for later runs
  when: roadstead_package != '' and inventory_hostname == ansible_play_batch[0]
  delegate_to: localhost
  become: false
  ansible.builtin.copy:
    src: "{{ roadstead_release.path }}"
    dest: "{{ roadstead_home }}/package"
    mode: "0644"
  diff: false
