- name: Create the directory of the record
  ansible.builtin.file:
    path: "{{ roadstead_state }}"
    state: directory
    mode: "0755"

- name: Record the files that site.yml may replace
  vars:
    roadstead_different: >-
      {{ roadstead_setup.differences | select('match', roadstead_fetched | regex_escape ~ '/') | map('basename') | list }}
    roadstead_accepted: >-
      {{ roadstead_host.files | dictsort | selectattr(0, 'in', roadstead_wanted) | rejectattr(0, 'in', roadstead_different)
         | map('join', '=') | list }}
    roadstead_unchanged: "{{ roadstead_recorded_files | intersect(roadstead_present_files) }}"
  ansible.builtin.copy:
    content: "{{ roadstead_host.record | combine({'files': roadstead_accepted | union(roadstead_unchanged) | sort}) | to_json }}"
    dest: "{{ roadstead_record }}"
    mode: "0600"
  diff: false
