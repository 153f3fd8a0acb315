---
galaxy_info:
  author: the flip authors
  description: Install, upgrade and configure a flip cluster, one host at a time
  license: MIT
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: EL
      versions: ["9"]
dependencies: []
