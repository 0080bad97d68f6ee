# HAProxy resolves names only when it starts or reloads, and a replaced node may have a new address.
- name: Resolve the names of the nodes
  when: not roadstead_is_node
  ansible.builtin.command:
    argv: "{{ ['getent', 'ahosts'] + roadstead_listed }}"
  register: roadstead_resolved
  check_mode: false
  changed_when: false
  failed_when: false

# The record on a host says what the last run installed, and what the service was started with.
- name: Compare the host with the setup
  ansible.builtin.set_fact:
    roadstead_comparison:
      changed: "{{ roadstead_wanted_files | difference(roadstead_present_files) | map('regex_replace', '=.*', '') | sort }}"
      obsolete: "{{ roadstead_recorded_files | map('regex_replace', '=.*', '') | difference(roadstead_wanted | list) | sort }}"
      unknown: >-
        {{ roadstead_present_files | difference(roadstead_wanted_files + roadstead_recorded_files)
           | map('regex_replace', '=.*', '') | list }}
      record:
        files: "{{ roadstead_wanted_files }}"
        layout: "{{ roadstead_layout }}"
        startup: "{{ roadstead_own.startup if roadstead_is_node else roadstead_resolved.stdout.split() | unique | sort | hash('sha256') }}"
        package: "{{ roadstead_release.checksum | default(roadstead_host.record.package) | default('') if roadstead_is_node else '' }}"

- name: Decide what the host needs
  vars:
    roadstead_needs_package: >-
      {{ roadstead_host.program == '' or roadstead_comparison.record.package != roadstead_host.record.package | default('') }}
    roadstead_needs_restart: >-
      {{ roadstead_needs_package or roadstead_restart | bool or not roadstead_host.is_active
         or roadstead_comparison.record.startup != roadstead_host.record.startup | default('') }}
    roadstead_is_revised: "{{ roadstead_needs_package or roadstead_recorded_files | symmetric_difference(roadstead_wanted_files) | length > 0 }}"
    roadstead_revision: >-
      {{ {'revision': roadstead_run} if roadstead_is_revised
         else {'revision': roadstead_host.record.revision} if roadstead_host.record.revision is defined else {} }}
    roadstead_new_record: "{{ roadstead_comparison.record | combine(roadstead_revision) }}"
    roadstead_decision:
      record: "{{ roadstead_new_record }}"
      package: "{{ roadstead_needs_package }}"
      restart: "{{ roadstead_needs_restart }}"
      work: >-
        {{ roadstead_needs_restart or roadstead_comparison.changed | length > 0 or not roadstead_host.is_enabled
           or roadstead_new_record != roadstead_host.record }}
  ansible.builtin.set_fact:
    roadstead_plans: "{{ roadstead_plans | default({}) | combine({roadstead_part: roadstead_comparison | combine(roadstead_decision)}) }}"

- name: Require the files that were last installed
  vars:
    roadstead_edited: >-
      {{ roadstead_plan.unknown | intersect(roadstead_plan.changed + roadstead_plan.obsolete)
         | difference(roadstead_overwrite.split(',')) | sort }}
  ansible.builtin.assert:
    that: roadstead_edited | length == 0
    fail_msg: >-
      This host has its own version of {{ roadstead_edited | join(', ') }}. To keep it, run adopt.yml.
      {{ 'Stored secrets need its secrets.key.' if 'secrets.key' in roadstead_edited
         else 'To discard it, pass -e roadstead_overwrite=' ~ roadstead_edited | join(',') }}
    quiet: true

- name: Require a package that takes effect
  when: roadstead_is_node and roadstead_plan.package
  ansible.builtin.assert:
    that:
      - roadstead_release.name is defined
      - roadstead_release.name == 'roadstead.tar.gz' or roadstead_host.program != '/usr/local/bin/roadstead'
    fail_msg: >-
      {{ '/usr/local/bin/roadstead would hide the binary of the .deb. Delete it, or use the tarball.' if roadstead_release
         else 'This host has no roadstead. Pass -e roadstead_package=FILE with the .deb or the tarball.' }}
    quiet: true
