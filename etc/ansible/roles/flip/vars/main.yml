---
flip_directory: /etc/flip
flip_owner: root
flip_group: flip
flip_cache: /var/cache/flip
flip_venv: /opt/flip
flip_oldest_python: "3.15"

flip_command: "{{ flip_venv ~ '/bin/flip' if flip_wheel else '/usr/bin/flip' }}"
flip_has_source: "{{ [flip_package, flip_package_version] | select | list | length > 0 }}"
flip_format: "{{ 'rpm' if flip_package is search('[.]rpm$') else 'deb' }}"
flip_manager: >-
  {{ {'deb': 'apt-get', 'rpm': 'dnf'}[flip_format] if flip_package
     else flip_managers.stdout_lines | default([]) | first | default('apt-get or dnf') }}
flip_needs_rpm: "{{ flip_other_rpm.stdout | default('') | length > 0 }}"
flip_upload_path: "{{ flip_cache }}/{{ 'flip-ha.' ~ flip_format if flip_package else flip_wheel | basename }}"
flip_extra: "{{ '[' ~ flip_cloud_sdk ~ ']' if flip_cloud_sdk else '' }}"
flip_unit: "flip{{ '@' ~ flip_instance if flip_instance else '' }}.service"
flip_id_option: "{{ ['--id', flip_instance] if flip_instance else [] }}"
flip_ignored_codes: "{{ flip_ignore_alarms | flip_as_list }}"

# The play's other hosts that have not failed. Ansible does not tell in which order they run, so each
# records its turn in flip_configured_in.
flip_other_hosts: "{{ ansible_play_hosts | reject('eq', inventory_hostname) | list }}"
flip_is_last: >-
  {{ flip_other_hosts | map('extract', hostvars, 'flip_configured_in') | map('default', '')
     | reject('eq', ansible_play_name) | list | length == 0 }}

flip_file: "{{ flip_directory }}/flip.json"
flip_key_file: "{{ [flip_directory, flip_settings.key_file] | path_join }}"
# Beside the real files, because relative paths in a file start from its directory.
flip_candidate: "{{ flip_directory }}/.candidate.json"
flip_candidate_key: "{{ flip_directory }}/.candidate.key"
flip_backup_paths:
  - {file: "{{ flip_key_file }}", backup: "{{ flip_directory }}/.backup.key"}
  - {file: "{{ flip_file }}", backup: "{{ flip_directory }}/.backup.json"}

# The node before the present stage changed anything; empty if it was not running.
flip_before: "{{ flip_status.stdout | default('') | flip_parse }}"
flip_upgrade_risks: "{{ flip_before | flip_restart_obstacles(false, flip_ignored_codes) }}"
# Check mode does not upload a new file.
flip_is_uploaded: "{{ not (ansible_check_mode and flip_upload | default({}) is changed) }}"
# Check mode has left out an upgrade or a permission, which the configuration may need.
flip_is_unprepared: >-
  {{ ansible_check_mode
     and [flip_upload | default({}), flip_apt | default({}), flip_other_rpm | default({}),
          flip_grant | default({}), flip_allow | default({})]
     | select('changed') | list | length > 0 }}
