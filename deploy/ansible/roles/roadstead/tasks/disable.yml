- name: Stop and disable the service
  ansible.builtin.systemd:
    name: roadstead
    state: stopped
    enabled: false
  register: roadstead_disabled
  failed_when: roadstead_disabled is failed and 'Could not find the requested service' not in roadstead_disabled.msg
