---
# This also keeps a second run from taking a version that broke one host to the next.
- name: Refuse to upgrade an impaired cluster
  vars:
    flip_risks: "{{ flip_before | flip_restart_obstacles(false, flip_ignore_alarms) }}"
  when: flip_risks | length > 0
  block:
    - name: Look for a new package or wheel
      ansible.builtin.copy:
        src: "{{ flip_package or flip_wheel }}"
        dest: "{{ flip_upload_path }}"
        mode: "0644"
      register: flip_pending
      check_mode: true
      diff: false

    - name: Require that there is none
      ansible.builtin.assert:
        that: flip_pending is not changed
        fail_msg: >-
          An upgrade is unsafe now: {{ flip_risks | join('; ') }}. Correct this, or list the codes in
          flip_ignore_alarms.
        quiet: true

- name: Create the directory for the package or wheel
  ansible.builtin.file:
    path: "{{ flip_cache }}"
    state: directory
    mode: "0755"

- name: Upload the package or wheel
  ansible.builtin.copy:
    src: "{{ flip_package or flip_wheel }}"
    dest: "{{ flip_upload_path }}"
    mode: "0644"
  register: flip_upload
  diff: false

- name: Install the package
  when: flip_package | length > 0 and not (ansible_check_mode and flip_upload is changed)
  block:
    - name: Install flip-ha
      ansible.builtin.apt:
        deb: "{{ flip_upload_path }}"
        allow_downgrade: true

    # The apt module accepts a package whose upgrade was refused or interrupted.
    - name: Look for an unfinished installation
      ansible.builtin.command: dpkg --audit flip-ha
      register: flip_audit
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Finish the installation
      ansible.builtin.command: dpkg --configure flip-ha
      changed_when: true
      when: flip_audit.stdout | length > 0

# The pip module needs further libraries on the host. The service must be able to read the files.
- name: Install the wheel
  when: flip_wheel | length > 0
  block:
    - name: Install flip in its virtual environment
      ansible.builtin.shell: |
        set -e
        umask 022
        test -x {{ flip_venv }}/bin/pip || {{ flip_python | quote }} -m venv {{ flip_venv }}
        {{ flip_venv }}/bin/pip install --disable-pip-version-check \
          {{ (flip_pip_args + [flip_upload_path ~ '[https]']) | map('quote') | join(' ') }}
      register: flip_pip
      changed_when: "'Successfully installed' in flip_pip.stdout"

    - name: Create the user and the units
      ansible.builtin.command: "{{ flip_command }} setup"
      register: flip_setup
      changed_when: flip_setup.stdout_lines | length > 1
