---
- name: Read the version of the flip command
  ansible.builtin.command:
    argv: ["{{ flip_command }}", version, --json]
  register: flip_own_version
  changed_when: false

- name: Require that the node runs the installed version
  vars:
    flip_expected: "{{ (flip_own_version.stdout | from_json).flip }}"
  ansible.builtin.assert:
    that: flip_node.version == flip_expected
    fail_msg: >-
      {{ flip_command }} is {{ flip_expected }}, but {{ flip_unit }} runs {{ flip_node.version }} from
      another installation. See 'systemctl cat {{ flip_unit }}'.
    quiet: true
