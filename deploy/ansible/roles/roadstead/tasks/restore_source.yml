- name: Require what to restore
  ansible.builtin.assert:
    that: roadstead_from == 'store' or (roadstead_from | expanduser is file and roadstead_at == '')
    fail_msg: >-
      This playbook stops the registry, and returns it to an earlier state. Pass -e roadstead_from=FILE with a backup
      on this machine, or -e roadstead_from=store, optionally with -e roadstead_at=TIME.
    quiet: true
