---
- name: Compare the permissions for units and the watchdog device
  ansible.builtin.command:
    argv: "{{ [flip_command, 'allow', '--dry-run', '--config', flip_allowed_file] + flip_id_option }}"
  register: flip_allow
  changed_when: flip_allow.stdout is search('(?m)^[-+] ')
  check_mode: false
  ignore_errors: "{{ flip_is_unprepared }}"

- name: Change the permissions  # noqa: no-handler (the next task depends on it)
  ansible.builtin.command:
    argv: "{{ [flip_command, 'allow', '--config', flip_allowed_file] + flip_id_option }}"
  changed_when: true
  when: flip_allow is changed
