- name: Require the proxy to resolve every node
  ansible.builtin.assert:
    that: roadstead_resolved.rc == 0
    fail_msg: "This proxy cannot resolve all of {{ roadstead_listed | join(', ') }}. Add them to DNS or to its /etc/hosts."
    quiet: true

- name: Check the configuration of HAProxy
  when: roadstead_plan.work and not ansible_check_mode
  ansible.builtin.command:
    argv: ["{{ roadstead_host.program | default('/usr/sbin/haproxy', true) }}", -c, -f, "{{ roadstead_staged }}/haproxy.cfg"]
  changed_when: false
