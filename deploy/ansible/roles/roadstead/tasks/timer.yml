# An older package has no timer, and an operator may have masked it.
- name: Look for the backup timer  # noqa: command-instead-of-module
  ansible.builtin.command: systemctl show --value --property=LoadState roadstead-backup.timer
  register: roadstead_timer
  check_mode: false
  changed_when: false

- name: Schedule the backups
  when: roadstead_timer.stdout == 'loaded'
  block:
    - name: Create the directory of the drop-in
      ansible.builtin.file:
        path: /etc/systemd/system/roadstead-backup.service.d
        state: directory
        mode: "0755"

    - name: Tell the backup service how to reach the node
      ansible.builtin.copy:
        content: |
          [Service]
          Environment="DIRECTORY={{ roadstead_backup_directory }}" "OPTIONS={{ roadstead_admin_options | join(' ') }}"
          # The options can name a login of root.
          User=root
          ProtectHome=read-only
        dest: /etc/systemd/system/roadstead-backup.service.d/ansible.conf
        mode: "0644"
      register: roadstead_drop_in

    - name: Enable the backup timer
      ansible.builtin.systemd:
        name: roadstead-backup.timer
        state: started
        enabled: true
        daemon_reload: "{{ roadstead_drop_in is changed }}"
