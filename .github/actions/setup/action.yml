name: Set up toolchains
description: Adds the other toolchains to the rust:1.95-bookworm image.

runs:
  using: composite
  steps:
    - name: Install Java, Python and system packages
      shell: bash
      run: |
        apt-get update
        apt-get install --yes --no-install-recommends openjdk-17-jdk-headless maven \
          python3-dev python3-pip python3-venv libclang-dev libkrb5-dev pkg-config fuse3 iproute2
    # Ubuntu restricts the user namespaces that rootless Podman needs. Only a privileged job can change that.
    - shell: bash
      run: |
        setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        if [ -w $setting ]; then echo 0 > $setting; fi
    # The checkout belongs to the runner's user, but the job runs as root.
    - shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
    - shell: bash
      run: rustup component add clippy rustfmt
    - uses: actions/setup-node@v6
      with:
        node-version: "20"
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26"
        cache: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
