---
- name: Inspect the host
  ansible.builtin.import_tasks: inspect.yml

- name: Review the configuration
  vars:
    flip_answer: "{{ flip_review.stdout | default('') | flip_parse }}"
    flip_changes: "{{ flip_answer | flip_differences }}"
  when: flip_installed.stat.exists or not ansible_check_mode
  block:
    - name: Validate the configuration
      ansible.builtin.import_tasks: validate.yml

    - name: Review the change on all hosts
      ansible.builtin.command:
        argv: "{{ [flip_command, 'diff', '--json', flip_candidate] + flip_id_option }}"
      register: flip_review
      changed_when: ansible_check_mode and (flip_changes + flip_answer.ignored | default([])) | length > 0
      check_mode: false
      ignore_errors: "{{ flip_is_unprepared }}"
      when: flip_before | flip_can_review

    - name: Show how the inventory differs from the cluster
      ansible.builtin.debug:
        msg:
          changes: "{{ flip_changes }}"
          moves: "{{ flip_answer.moves }}"
          warnings: "{{ flip_answer.doubts }}"
      when: flip_changes | length > 0

    - name: Make the cluster match the inventory
      ansible.builtin.command:
        argv: "{{ [flip_command, 'apply', '--yes', flip_candidate] + flip_id_option }}"
      changed_when: true
      when:
        - flip_overwrite | flip_as_boolean
        - flip_changes | length > 0

  always:
    - name: Remove the candidate
      ansible.builtin.import_tasks: discard.yml

- name: Deploy the configuration
  ansible.builtin.import_tasks: deploy.yml

- name: Remove the permissions that are no longer needed
  ansible.builtin.import_tasks: revoke.yml
  when: flip_before | length > 0 and not flip_is_unprepared
  tags: [flip_systemd]

- name: Record this host's turn
  ansible.builtin.set_fact:
    flip_configured_in: "{{ ansible_play_name }}"
  tags: [flip_turn]

# The first hosts of a new cluster have no quorum yet, so the last one verifies them all again.
- name: Verify the result
  ansible.builtin.include_tasks: verify.yml
  loop: "{{ [inventory_hostname] + (flip_other_hosts if flip_is_last and not ansible_check_mode else []) }}"
  loop_control:
    loop_var: flip_host
  # Check mode can verify only a file that is already in place, and that the node finds outdated.
  when: >-
    not ansible_check_mode
    or (flip_file_written is not changed and flip_key_written is not changed
        and not flip_overwrite | flip_as_boolean
        and flip_before.config.notes | default([]) | length > 0)
