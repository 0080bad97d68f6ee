- name: Remove the copy that check mode uses
  ansible.builtin.file:
    path: "{{ roadstead_home }}/.check"
    state: absent
  check_mode: false
  diff: false
  changed_when: false
