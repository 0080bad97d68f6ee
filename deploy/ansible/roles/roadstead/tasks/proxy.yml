- name: Update the proxy
  when: roadstead_plan.work and not ansible_check_mode
  block:
    - name: Begin the update
      ansible.builtin.import_tasks: begin.yml

    - name: Install the files
      ansible.builtin.import_tasks: install.yml

    - name: Let HAProxy use its ports under SELinux
      when: roadstead_host.has_selinux
      ansible.builtin.shell: '[ "$(getsebool haproxy_connect_any)" = "haproxy_connect_any --> on" ] || setsebool -P haproxy_connect_any on'
      changed_when: false

    - name: Have HAProxy listen on IPv6 from its next start
      ansible.builtin.shell: |
        if [ -e /etc/sysconfig/haproxy ]; then file=/etc/sysconfig/haproxy; else file=/etc/default/haproxy; fi
        [ ! -e /proc/net/if_inet6 ] || grep -qs ROADSTEAD_IPV6 $file || printf '\nROADSTEAD_IPV6=1\n' >>$file
      changed_when: false

    # Debian starts HAProxy when it installs it.
    - name: Start or reload HAProxy
      ansible.builtin.systemd:
        name: haproxy
        state: "{{ 'reloaded' if 'haproxy.cfg' in roadstead_host.files else 'restarted' }}"
        enabled: true

    # The certificate is for the registry's name. The request carries no credentials.
    # The module `uri` of ansible-core 2.14 fails with Python 3.12.
    - name: Wait until the proxy reaches a node
      ansible.builtin.command:
        argv: [python3, "-"]
        stdin: |
          import http.client, ssl, sys
          proxy = http.client.HTTPSConnection("127.0.0.1", {{ roadstead_setup.ports.proxy }}, timeout=30, context=ssl._create_unverified_context())
          proxy.request("GET", "/readyz")
          status = proxy.getresponse().status
          sys.exit(None if status == 200 else f"the proxy answers {status}")
      register: roadstead_probe
      changed_when: false
      until: roadstead_probe.rc == 0
      retries: "{{ roadstead_timeout | int // 2 + 1 }}"
      delay: 2

    - name: Finish the update
      ansible.builtin.import_tasks: finish.yml
