- name: Update the proxy
  when: roadstead_plan.work and not ansible_check_mode
  block:
    - name: Begin the update
      ansible.builtin.import_tasks: begin.yml

    - name: Install the files
      ansible.builtin.import_tasks: install.yml

    - name: Start or reload HAProxy
      ansible.builtin.systemd:
        name: haproxy
        state: reloaded
        enabled: true

    # The certificate is for the registry's name. The request carries no credentials.
    - name: Wait until the proxy reaches a node
      ansible.builtin.uri:
        url: https://127.0.0.1:{{ roadstead_setup.ports.proxy }}/readyz
        validate_certs: false
        use_proxy: false
      register: roadstead_probe
      until: roadstead_probe.status == 200
      retries: "{{ roadstead_timeout | int // 2 + 1 }}"
      delay: 2

    - name: Finish the update
      ansible.builtin.import_tasks: finish.yml
