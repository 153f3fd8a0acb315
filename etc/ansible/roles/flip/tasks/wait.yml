---
- name: Wait for the node on {{ flip_host }}
  vars:
    flip_causes: >-
      {{ flip_health.stdout | flip_parse
         | flip_obstacles(flip_before if flip_host == inventory_hostname else {}, flip_stage, flip_ignored_codes) }}
  block:
    - name: Ask for the node's health
      ansible.builtin.command:
        argv: "{{ hostvars[flip_host].flip_commands.status }}"
      delegate_to: "{{ flip_host }}"
      register: flip_health
      until: flip_causes | length == 0 or flip_health.attempts | default(1) >= flip_health_retries | int
      retries: "{{ flip_health_retries }}"
      delay: 1
      changed_when: false
      failed_when: false

    - name: Require a healthy node
      ansible.builtin.assert:
        that: flip_causes | length == 0
        fail_msg: "{{ flip_host }} is not healthy: {{ flip_causes | join('; ') }}"
        quiet: true
