---
- name: Require one host at a time
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    fail_msg: "Changing several nodes at once can cause an outage. Set 'serial: 1' in the play."
    quiet: true

- name: Separate the settings from the key
  ansible.builtin.set_fact:
    flip_settings: >-
      {{ {'key_file': 'flip.key'}
         | combine(flip_config | dict2items | rejectattr('key', 'eq', 'key') | items2dict) }}
    flip_key_count: "{{ [flip_key | default(''), flip_config.key | default('')] | select | list | length }}"
    flip_commands:  # for the last host, which verifies the others
      status: "{{ [flip_command, 'status', '--json'] + flip_id_option }}"
      diff: "{{ [flip_command, 'diff', '--json', flip_file] + flip_id_option }}"
  no_log: true

- name: Require one key and at most one source
  ansible.builtin.assert:
    that:
      - flip_key_count | int == 1
      - "[flip_package, flip_package_version, flip_wheel] | select | list | length <= 1"
    fail_msg: >-
      Set either flip_key or flip_config.key, and at most one of flip_package, flip_package_version
      and flip_wheel.
    quiet: true

- name: Look for the flip command
  ansible.builtin.stat:
    path: "{{ flip_command }}"
    get_checksum: false
  register: flip_installed

- name: Read the node's status
  ansible.builtin.command:
    argv: "{{ flip_commands.status }}"
  register: flip_status
  changed_when: false
  failed_when: false
  check_mode: false
  when: flip_installed.stat.exists

- name: Require that the node reads the role's file
  ansible.builtin.import_tasks: require_same_file.yml
  vars:
    flip_node: "{{ flip_before }}"

- name: Keep the cluster's key
  ansible.builtin.import_tasks: require_same_key.yml
  when: flip_before | length > 0 and not flip_rotate_key | flip_as_boolean
