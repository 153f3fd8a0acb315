---
- name: Back up the node's files
  ansible.builtin.command:
    argv: [cp, --preserve=all, "{{ item.file }}", "{{ item.backup }}"]
    removes: "{{ item.file }}"  # a host may not have it yet
  loop: "{{ flip_backup_paths }}"
  register: flip_backups
  changed_when: false
  when: not ansible_check_mode

- name: Replace the files, and put them into effect
  block:
    - name: Write the key
      ansible.builtin.template:
        src: flip.key.j2
        dest: "{{ flip_key_file }}"
        owner: "{{ flip_owner }}"
        group: "{{ flip_group }}"
        mode: "0640"
      register: flip_key_written
      diff: false
      no_log: true

    # The file that this replaces may have the key in it, so a diff could show that.
    - name: Write the configuration
      ansible.builtin.template:
        src: flip.json.j2
        dest: "{{ flip_file }}"
        owner: "{{ flip_owner }}"
        group: "{{ flip_group }}"
        mode: "0640"
      register: flip_file_written
      diff: false

    - name: Start the node
      ansible.builtin.systemd:
        name: "{{ flip_unit }}"
        state: started
        enabled: true
      when: flip_installed.stat.exists or not ansible_check_mode
      tags: [flip_systemd]

    # inspect.yml cannot ask a stopped node for its file and key. Starting it is safe, because only a
    # reload changes the cluster's key.
    - name: Examine the started node
      when: flip_before | length == 0 and not ansible_check_mode
      block:
        - name: Read the started node's status
          ansible.builtin.command:
            argv: "{{ flip_commands.status }}"
          register: flip_started
          changed_when: false

        - name: Require that the node reads the role's file
          ansible.builtin.import_tasks: require_same_file.yml
          vars:
            flip_node: "{{ flip_started.stdout | flip_parse }}"

        - name: Require the installed version
          ansible.builtin.import_tasks: require_same_version.yml
          vars:
            flip_node: "{{ flip_started.stdout | flip_parse }}"

        - name: Keep the cluster's key
          ansible.builtin.import_tasks: require_same_key.yml

    # Not a handler: only the node knows whether it has accepted the file.
    - name: Reload the node
      ansible.builtin.command:
        argv: "{{ [flip_command, 'reload'] + flip_id_option }}"
      register: flip_reload
      changed_when: flip_reload.stdout is match('Reloaded')
      # A later host may restore the quorum. The last one verifies this host again.
      failed_when: flip_reload.rc != 0 and (flip_is_last or flip_before.in_touch | default(false))

  rescue:
    - name: Restore the previous files
      ansible.builtin.command:
        argv: [mv, "{{ item.backup }}", "{{ item.file }}"]
        removes: "{{ item.backup }}"
      loop: "{{ flip_backup_paths }}"
      changed_when: true
      when: flip_backups is not skipped

    - name: Stop the play
      ansible.builtin.fail:
        msg: "The task '{{ ansible_failed_task.name }}' failed; see above. The host keeps the files that it had."

  always:
    - name: Remove the backups
      ansible.builtin.file:
        path: "{{ item.backup }}"
        state: absent
      loop: "{{ flip_backup_paths }}"
      changed_when: false
      diff: false
