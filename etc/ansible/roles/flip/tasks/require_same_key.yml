---
- name: Read the node's key
  ansible.builtin.command:
    argv: "{{ [flip_command, 'key', '--show'] + flip_id_option }}"
  register: flip_present_key
  changed_when: false
  check_mode: false
  no_log: true

# An outdated inventory would otherwise undo a rotation, and bring back a key that has leaked.
- name: Require that the inventory has this key
  ansible.builtin.assert:
    that: flip_present_key.stdout.split() == lookup('template', 'flip.key.j2').split()
    fail_msg: >-
      The node has a different key than the inventory. Put the output of 'flip key --show' into the
      inventory. To replace the cluster's key, set flip_rotate_key once the nodes run.
    quiet: true
