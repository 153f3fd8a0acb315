---
# Without a source, this only finishes what was installed in a different way.
- name: Choose the package manager
  when: flip_has_source
  block:
    - name: Look for the package managers
      ansible.builtin.shell: for name in apt-get dnf; do ! command -v $name >/dev/null || echo $name; done
      register: flip_managers
      changed_when: false
      check_mode: false

    - name: Require the one for the package
      ansible.builtin.assert:
        that: flip_manager in flip_managers.stdout_lines
        fail_msg: >-
          {{ inventory_hostname }} has no {{ flip_manager }}, so it cannot install
          {{ flip_package or 'flip-ha' }}. Set flip_package to a .deb for hosts with apt, and to an
          .rpm for hosts with dnf.
        quiet: true

- name: Upload the package
  ansible.builtin.import_tasks: upload.yml
  when: flip_package | length > 0

- name: Examine the present installation
  ansible.builtin.import_tasks: audit.yml

# What counts is the installed version, not whether the upload is new.
- name: Compare the package with the installed one
  when: flip_has_source and flip_is_uploaded
  block:
    # Also in check mode, in which apt would otherwise not know a new version.
    - name: Update the lists of apt
      ansible.builtin.apt:
        update_cache: true
      changed_when: false
      check_mode: false
      when: flip_manager == 'apt-get' and flip_package | length == 0

    - name: Ask apt
      ansible.builtin.apt: &apt
        deb: "{{ flip_upload_path if flip_package else omit }}"
        name: "{{ omit if flip_package else 'flip-ha=' ~ flip_package_version }}"
        allow_downgrade: true
      register: flip_other_deb
      check_mode: true
      when: flip_manager == 'apt-get' and flip_upgrade_risks | length > 0

    - name: Ask rpm
      ansible.builtin.shell: |  # noqa: command-instead-of-module
        set -e
        {% if flip_package %}
        wanted=$(rpm --query --package {{ flip_upload_path | quote }})
        {% else %}
        wanted=flip-ha-{{ flip_package_version | quote }}
        {% endif %}
        rpm --query --quiet "$wanted" || echo "$wanted"
      register: flip_other_rpm
      changed_when: ansible_check_mode and flip_other_rpm.stdout | length > 0
      check_mode: false
      when: flip_manager == 'dnf'

# An impaired cluster may be configured, but not upgraded.
- name: Keep the package of an impaired cluster
  ansible.builtin.import_tasks: require_safe_upgrade.yml
  when: not flip_is_uploaded or flip_other_deb is changed or flip_needs_rpm or flip_audit.stdout | length > 0

# The package would insist on starting it, but the new configuration may be the remedy.
- name: Leave a failed node stopped until it is configured
  ansible.builtin.command:  # noqa: command-instead-of-module (the module cannot do this)
    argv: [systemctl, reset-failed, "{{ flip_unit }}"]
  changed_when: false
  failed_when: false  # a fresh host has no unit
  when: flip_before | length == 0 and (flip_has_source or flip_audit.stdout | length > 0)

- name: Install flip-ha with apt
  ansible.builtin.apt: *apt
  register: flip_apt
  when: flip_has_source and flip_is_uploaded and flip_manager == 'apt-get'

# The dnf module would drop the output of the package's script, which says why an upgrade failed.
- name: Install flip-ha with dnf
  ansible.builtin.command:  # noqa: command-instead-of-module
    argv: >-
      {{ ['dnf', '--assumeyes', 'install']
         + ([flip_upload_path] if flip_package else ['--refresh', flip_other_rpm.stdout]) }}
  register: flip_dnf
  changed_when: true
  when: flip_needs_rpm

# Both package managers accept a package whose upgrade was refused or interrupted.
- name: Finish the installation
  ansible.builtin.command: "{{ flip_audit.stdout }}"
  changed_when: true
  when: flip_audit.stdout | length > 0 and flip_apt is not changed and not flip_needs_rpm

- name: Require that dnf has succeeded, which its exit status does not show
  when: flip_dnf is changed
  block:
    - name: Examine the new installation
      ansible.builtin.import_tasks: audit.yml

    - name: Require a finished installation
      ansible.builtin.assert:
        that: flip_audit.stdout | length == 0
        fail_msg: >-
          The installation has failed on {{ inventory_hostname }}. Correct the cause and run the play
          again, or run it with the previous package. dnf printed:
          {{ flip_dnf.stdout }} {{ flip_dnf.stderr }}
        quiet: true
