- name: Add to the history of the setup
  delegate_to: localhost
  become: false
  ansible.builtin.lineinfile:
    path: "{{ roadstead_directory }}/shared/.history"
    line: "{{ item }}"
  loop: "{{ roadstead_new_history }}"
  throttle: 1
  diff: false
  changed_when: false
