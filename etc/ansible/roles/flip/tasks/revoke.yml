---
- name: Look for the permission for script users
  ansible.builtin.command:
    argv: [systemctl, show, --value, --property=AmbientCapabilities, "{{ flip_unit }}"]
  register: flip_capabilities
  changed_when: false
  check_mode: false
  when: not flip_script_users | flip_as_boolean

- name: Revoke script users
  ansible.builtin.command:
    argv: "{{ [flip_command, 'allow', '--no-script-users'] + flip_id_option }}"
  changed_when: true
  when: "'cap_setuid' in flip_capabilities.stdout | default('')"

- name: Allow only what the configuration needs
  ansible.builtin.import_tasks: allow.yml
  vars:
    flip_allowed_file: "{{ flip_file }}"

- name: Put the permissions into effect
  ansible.builtin.import_tasks: sandbox.yml
