---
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

- name: Look for an unfinished installation
  ansible.builtin.command: dpkg --audit flip-ha
  register: flip_audit
  changed_when: false
  failed_when: false
  check_mode: false
  when: flip_package | length > 0

# An impaired cluster may be configured, but not upgraded. What counts is the installed version, not
# whether the upload is new.
- name: Keep the package of an impaired cluster
  when: flip_package | length > 0 and flip_upgrade_risks | length > 0
  block:
    - name: Compare the package with the installed one
      ansible.builtin.apt:
        deb: "{{ flip_upload_path }}"
        allow_downgrade: true
      register: flip_other_package
      check_mode: true
      when: flip_is_uploaded

    - name: Refuse a different or unfinished package
      ansible.builtin.import_tasks: require_safe_upgrade.yml
      when: not flip_is_uploaded or flip_other_package is changed or flip_audit.stdout | length > 0

- name: Keep the wheel of an impaired cluster
  ansible.builtin.import_tasks: require_safe_upgrade.yml
  when:
    - flip_wheel | length > 0 and flip_before | length > 0
    - (flip_wheel | basename).split('-')[1] != flip_before.version  # flip-VERSION-py3-none-any.whl

- name: Install the package
  when: flip_package | length > 0 and flip_is_uploaded
  block:
    # The package would insist on starting it, but the new configuration may be the remedy.
    - name: Leave a failed node stopped until it is configured
      ansible.builtin.command:  # noqa: command-instead-of-module (the module cannot do this)
        argv: [systemctl, reset-failed, "{{ flip_unit }}"]
      changed_when: false
      failed_when: false  # a fresh host has no unit
      when: flip_before | length == 0

    - name: Install flip-ha
      ansible.builtin.apt:
        deb: "{{ flip_upload_path }}"
        allow_downgrade: true
      register: flip_apt

    # The apt module accepts a package whose upgrade was refused or interrupted.
    - name: Finish the installation
      ansible.builtin.command: dpkg --configure flip-ha
      changed_when: true
      when: flip_audit.stdout | length > 0 and flip_apt is not changed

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
          {{ (flip_pip_args | flip_as_list + [flip_upload_path ~ flip_extra]) | map('quote') | join(' ') }}
      register: flip_pip
      changed_when: "'Successfully installed' in flip_pip.stdout"

    - name: Create the user and the units
      ansible.builtin.command: "{{ flip_command }} setup"
      register: flip_setup
      changed_when: flip_setup.stdout_lines | length > 1
