---
- name: Look for the virtual environment
  ansible.builtin.stat:
    path: "{{ flip_venv }}/bin/pip"
    get_checksum: false
  register: flip_environment

- name: Ask for the version of Python
  ansible.builtin.command:
    argv:
      - "{{ flip_venv ~ '/bin/python3' if flip_environment.stat.exists else flip_python }}"
      - -c
      - import platform; print(platform.python_version())
  register: flip_interpreter
  changed_when: false
  failed_when: false
  check_mode: false

- name: Require Python {{ flip_oldest_python }}
  vars:
    flip_found: "{{ flip_interpreter.stdout | default('') }}"
    flip_problem: "{{ 'is Python ' ~ flip_found if flip_found else 'does not run' }}"
  ansible.builtin.assert:
    that: flip_found | length > 0 and flip_found is version(flip_oldest_python, '>=')
    fail_msg: >-
      flip needs Python {{ flip_oldest_python }}, but
      {% if flip_environment.stat.exists -%}
      the interpreter of {{ flip_venv }} {{ flip_problem }}, and an environment cannot be upgraded in
      place. Nothing was changed. Move this host to the package or to a new environment, as 'Upgrade
      with pip' in docs/start/install.md describes.
      {%- else -%}
      flip_python ({{ flip_python }}) {{ flip_problem }}. Nothing was changed. Set flip_python to such
      an interpreter, or use flip_package, which has its own.
      {%- endif %}
    quiet: true

- name: Upload the wheel
  ansible.builtin.import_tasks: upload.yml

- name: Keep the wheel of an impaired cluster
  ansible.builtin.import_tasks: require_safe_upgrade.yml
  when:
    - flip_before | length > 0
    - (flip_wheel | basename).split('-')[1] != flip_before.version  # flip-VERSION-py3-none-any.whl

# The pip module needs further libraries on the host. The service must be able to read the files.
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
