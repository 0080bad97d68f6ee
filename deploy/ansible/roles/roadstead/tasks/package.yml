- name: Look for the package
  ansible.builtin.stat:
    path: "{{ roadstead_package | default(roadstead_home ~ '/package', true) | expanduser | realpath }}"
    checksum_algorithm: sha256
  register: roadstead_package_file

- name: Identify the package
  when: roadstead_package != '' or roadstead_package_file.stat.exists
  block:
    - name: Require a file
      ansible.builtin.assert:
        that: roadstead_package_file.stat.checksum is defined
        fail_msg: "roadstead_package is {{ roadstead_package }}, which is no readable file on this machine."
        quiet: true

    - name: Read its first bytes
      ansible.builtin.command:
        argv: [od, -An, -tx1, -N2, "{{ roadstead_package_file.stat.path }}"]
      register: roadstead_magic
      check_mode: false
      changed_when: false

    - name: Describe it
      ansible.builtin.set_fact:
        roadstead_found_package:
          path: "{{ roadstead_package_file.stat.path }}"
          checksum: "{{ roadstead_package_file.stat.checksum }}"
          # These bytes start a gzip file.
          name: "roadstead.{{ 'tar.gz' if roadstead_magic.stdout.split() == ['1f', '8b'] else 'deb' }}"
