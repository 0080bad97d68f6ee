- name: Stop if the hosts differ from the setup
  when: roadstead_unresolved | length > 0
  ansible.builtin.debug:
    msg:
      - These files in {{ roadstead_directory }}/hosts differ from the setup.
      - "{{ roadstead_setup.differences.values() | list }}"
      - Move what you want to keep to setup.yml, shared/ or ca/, and run adopt.yml again.
      - >-
        To discard the rest, run adopt.yml and then site.yml with
        -e roadstead_overwrite={{ roadstead_setup.differences | map('basename') | unique | join(',') }}
  failed_when: true

- name: Remove the fetched files
  ansible.builtin.file:
    path: "{{ roadstead_directory }}/hosts"
    state: absent
  diff: false
  changed_when: false

- name: Remove the copy of the setup
  ansible.builtin.import_tasks: clean.yml

- name: Report the result
  ansible.builtin.debug:
    msg: The setup is up to date with the hosts. Any file that it gave up is in replaced/. Continue with site.yml.
