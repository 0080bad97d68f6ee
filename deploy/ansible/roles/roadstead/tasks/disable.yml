- name: Stop and disable the service and its backups
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: stopped
    enabled: false
  loop: [roadstead-backup.timer, roadstead-backup, roadstead]
  register: roadstead_disabled
  failed_when: roadstead_disabled is failed and 'Could not find the requested service' not in roadstead_disabled.msg

- name: Stop expecting backups
  ansible.builtin.file:
    path: /var/lib/roadstead-backup
    state: absent
  diff: false
