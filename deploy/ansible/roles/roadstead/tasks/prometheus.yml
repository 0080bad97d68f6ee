- name: Install the list of nodes
  ansible.builtin.copy:
    src: "{{ roadstead_directory }}/prometheus/roadstead.json"
    dest: "{{ roadstead_prometheus_file }}"
    mode: "0644"
