---
- name: Wait for the node
  ansible.builtin.import_tasks: wait.yml
  vars:
    flip_stage: "{{ 'final' if flip_is_last else 'configured' }}"
  when: not ansible_check_mode

# A reload keeps the changes that commands have made, so its success does not show this.
- name: Compare the cluster with the file on {{ flip_host }}
  vars:
    flip_drift: "{{ flip_comparison.stdout | flip_parse | flip_differences }}"
  when: (flip_before if ansible_check_mode else flip_health.stdout | flip_parse) | flip_can_review
  block:
    - name: Ask for the differences
      ansible.builtin.command:
        argv: "{{ hostvars[flip_host].flip_commands.diff }}"
      delegate_to: "{{ flip_host }}"
      register: flip_comparison
      changed_when: false
      failed_when: flip_comparison.rc != 0 and flip_drift | length == 0
      check_mode: false

    - name: Require that the cluster matches the inventory
      ansible.builtin.assert:
        that: flip_drift | length == 0
        fail_msg: >-
          The cluster has changes that flip_config of {{ flip_host }} lacks, and keeps them. Add them
          to it ('flip config' prints the settings), or set flip_overwrite to make these changes:
          {{ flip_drift | join('; ') }}
        quiet: true
