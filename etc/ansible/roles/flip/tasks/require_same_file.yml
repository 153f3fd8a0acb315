---
- name: Compare the node's file with the role's
  when: flip_node.config.path | default(flip_file) != flip_file
  block:
    - name: Look for a link between them
      ansible.builtin.command:
        argv: [test, "{{ flip_node.config.path }}", -ef, "{{ flip_file }}"]
      register: flip_link
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Require that they are the same
      ansible.builtin.assert:
        that: flip_link.rc == 0
        fail_msg: >-
          The node reads {{ flip_node.config.path }}, but the role manages {{ flip_file }}. Move the
          file there, and remove the unit's --config override.
        quiet: true
