---
- name: Inspect the host
  ansible.builtin.import_tasks: inspect.yml

- name: Install flip
  ansible.builtin.include_tasks: "install_{{ 'wheel' if flip_wheel else 'package' }}.yml"

- name: Prepare the installed flip
  # In check mode, a fresh host has no flip that could examine anything.
  when: flip_installed.stat.exists or not ansible_check_mode
  block:
    # A running node uses the new file from its next call.
    - name: Write the cloud's credentials
      ansible.builtin.copy:
        content: "{{ flip_cloud_env }}"
        dest: "{{ flip_directory }}/cloud.env"
        owner: "{{ flip_owner }}"
        group: "{{ flip_group }}"
        mode: "0640"
      diff: false
      no_log: true
      when: flip_cloud_env | length > 0

    - name: Allow script users
      ansible.builtin.command:
        argv: "{{ [flip_command, 'allow', '--script-users'] + ['--dry-run'] * ansible_check_mode }}"
      register: flip_grant
      changed_when: flip_grant.stdout is search('(?m)^[+] ')
      check_mode: false
      ignore_errors: "{{ flip_is_unprepared }}"
      when: flip_script_users | flip_as_boolean

    - name: Validate the configuration
      ansible.builtin.import_tasks: validate.yml

    - name: Allow what the configuration needs
      ansible.builtin.import_tasks: allow.yml
      vars:
        flip_allowed_file: "{{ flip_candidate }}"

  always:
    - name: Remove the candidate
      ansible.builtin.import_tasks: discard.yml

# The package may have started it, or a different installation runs it.
- name: Examine a node that did not answer before the installation
  when: flip_before | length == 0 and not ansible_check_mode
  block:
    - name: Ask the node again
      ansible.builtin.command:
        argv: "{{ flip_commands.status }}"
      register: flip_found_node
      changed_when: false
      failed_when: false

    - name: Require the installed version
      ansible.builtin.import_tasks: require_same_version.yml
      vars:
        flip_node: "{{ flip_found_node.stdout | flip_parse }}"
      when: flip_node | length > 0

- name: Bring the running node up to date
  when: flip_before | length > 0
  block:
    - name: Read the installed version
      ansible.builtin.command:
        argv: ["{{ flip_command }}", version, --json]
      register: flip_on_disk
      changed_when: false
      check_mode: false

    - name: Read the running version
      ansible.builtin.command:
        argv: "{{ flip_commands.status }}"
      register: flip_running
      changed_when: false
      check_mode: false

    # The package does this itself, unless policy-rc.d forbids it or it was interrupted.
    - name: Run the installed version
      when: (flip_on_disk.stdout | from_json).flip != (flip_running.stdout | from_json).version
      block:
        - name: Require that an upgrade is safe
          ansible.builtin.import_tasks: require_safe_upgrade.yml

        - name: Restart the node without a failover
          ansible.builtin.command:
            argv: "{{ [flip_command, 'restart'] + flip_id_option }}"
          changed_when: true

        - name: Read the node's new version
          ansible.builtin.command:
            argv: "{{ flip_commands.status }}"
          register: flip_restarted
          changed_when: false

        - name: Require that it is the installed one
          ansible.builtin.import_tasks: require_same_version.yml
          vars:
            flip_node: "{{ flip_restarted.stdout | flip_parse }}"
          when: not ansible_check_mode

    - name: Put the permissions into effect
      ansible.builtin.import_tasks: sandbox.yml

    - name: Wait for the node
      ansible.builtin.import_tasks: wait.yml
      vars:
        flip_host: "{{ inventory_hostname }}"
        flip_stage: prepared
      when: not ansible_check_mode
