# Until it has all that the hosts have, a copy that missed a change must not pass for its descendant.
- name: Accept the files of the host
  when: roadstead_missed | length == 0 or roadstead_unresolved | length == 0
  vars:
    roadstead_different: >-
      {{ roadstead_setup.differences | select('match', roadstead_fetched | regex_escape ~ '/') | map('basename') | list }}
    roadstead_accepted: >-
      {{ roadstead_host.files | dictsort | selectattr(0, 'in', roadstead_wanted) | rejectattr(0, 'in', roadstead_different)
         | map('join', '=') | union(roadstead_recorded_files | intersect(roadstead_present_files)) | sort }}
    roadstead_is_edited: "{{ roadstead_accepted | difference(roadstead_recorded_files) | length > 0 }}"
  block:
    - name: Set aside a package that the nodes no longer run
      when:
        - roadstead_is_node and roadstead_missed | length > 0
        - roadstead_release.checksum | default('') != roadstead_host.record.package | default('')
      delegate_to: localhost
      become: false
      ansible.builtin.shell:
        chdir: "{{ roadstead_home }}"
        cmd: mkdir -p -m 700 replaced && mv package replaced
        removes: package
      throttle: 1

    - name: Note the changes of the host in the setup
      vars:
        roadstead_new_history: "{{ roadstead_missed + ([roadstead_run] if roadstead_is_edited else []) }}"
      ansible.builtin.import_tasks: history.yml

    - name: Create the directory of the record
      ansible.builtin.file:
        path: "{{ roadstead_state }}"
        state: directory
        mode: "0755"

    - name: Record the files that site.yml may replace
      when: roadstead_is_edited
      ansible.builtin.copy:
        content: "{{ roadstead_host.record | combine({'files': roadstead_accepted, 'revision': roadstead_run}) | to_json }}"
        dest: "{{ roadstead_record }}"
        mode: "0600"
      diff: false
