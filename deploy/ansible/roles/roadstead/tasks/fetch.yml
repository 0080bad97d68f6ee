- name: Start with an empty private directory
  when: roadstead_is_node and inventory_hostname == ansible_play_hosts[0]
  delegate_to: localhost
  become: false
  ansible.builtin.file:
    path: "{{ roadstead_directory }}/hosts"
    state: "{{ item }}"
    mode: "0700"
  loop: [absent, directory]
  check_mode: false
  diff: false
  changed_when: false

- name: Fetch the installed files
  ansible.builtin.fetch:
    src: "{{ roadstead_item_path }}"
    dest: "{{ roadstead_directory }}/hosts/{{ roadstead_fetched }}/{{ item }}"
    flat: true
  loop: "{{ roadstead_host.files | list }}"
  check_mode: false
  changed_when: false
  no_log: true
