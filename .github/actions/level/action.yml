name: level
description: Installs what the tests need, and runs one of their levels as root.
inputs:
  command:
    description: A script of .ci, with its arguments.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - uses: actions/setup-python@v6
      with:
        python-version: "3.11"
    - uses: mamba-org/setup-micromamba@v2
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: sudo --preserve-env env "PATH=$PATH" bash -c "$COMMAND"
