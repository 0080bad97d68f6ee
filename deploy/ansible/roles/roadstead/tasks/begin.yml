- name: Require the lock
  roadstead_lock:
    owner: "{{ roadstead_run }}"
    held: true

- name: Note this run in the setup
  vars:
    roadstead_new_history: "{{ [roadstead_run] if roadstead_plan.record.revision | default('') == roadstead_run else [] }}"
  ansible.builtin.import_tasks: history.yml

# After an interruption, the next run accepts both the old and the new files, and repeats the
# installation and the restart, even if the setup has been changed back.
- name: Record that the update has begun
  vars:
    roadstead_revised: "{{ roadstead_plan.record | dict2items | selectattr('key', 'eq', 'revision') | items2dict }}"
    roadstead_unfinished:
      is_unfinished: true
      files: "{{ roadstead_recorded_files | union(roadstead_plan.record.files) }}"
      package: "{{ '' if roadstead_plan.package else roadstead_plan.record.package }}"
      startup: "{{ '' if roadstead_plan.restart else roadstead_plan.record.startup }}"
  ansible.builtin.copy:
    content: "{{ roadstead_host.record | combine(roadstead_revised, roadstead_unfinished) | to_json }}"
    dest: "{{ roadstead_record }}"
    mode: "0600"
  diff: false
  changed_when: false
