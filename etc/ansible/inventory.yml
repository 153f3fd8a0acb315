---
flip:
  hosts:
    web1:
    web2:
    web3:
  vars:
    # For hosts with dnf, set it to files/flip-ha.rpm in their group.
    flip_package: files/flip-ha.deb
    # flip keygen | ansible-vault encrypt_string --stdin-name vault_flip_key
    flip_key: "{{ vault_flip_key }}"
    flip_config:
      servers:
        web1: {ip: 192.0.2.1, systems: [ip]}
        web2: {ip: 192.0.2.2, systems: [ip]}
        web3: {ip: 192.0.2.3, systems: [ip]}
      cluster:
        system:
          ip:
            type: shard
            provider: address
            data: [192.0.2.10, 192.0.2.11]
