name: level
description: Installs what the tests need, and runs one of their levels as root.
inputs:
  command:
    description: A script of .ci, with its arguments.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-python@v7
      with:
        python-version: "3.15"
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v7
      with:
        node-version: "26"
    - uses: mamba-org/setup-micromamba@v3
    - name: Rust
      shell: bash
      run: rustup update --no-self-update stable
    - name: Maven, unpacked by the older one of the runner
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        cd "$RUNNER_TEMP"
        mvn --batch-mode --quiet dependency:unpack -Dartifact="org.apache.maven:apache-maven:$VERSION:tar.gz:bin" -DoutputDirectory=.
        echo "$PWD/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
    - name: GCC, with the C library of the runner
      shell: bash
      run: |
        cd "$RUNNER_TEMP"
        micromamba create --yes --quiet --prefix "$PWD/gcc" --channel conda-forge --override-channels gcc_impl_linux-64=16
        # This file would write the compiler's directory into each binary, as a path for libraries.
        rm gcc/lib/gcc/*/*/specs
        mkdir compiler
        printf '#!/bin/sh\nexec "%s" --sysroot=/ "$@"\n' "$PWD/gcc/bin/x86_64-conda-linux-gnu-cc" >compiler/cc
        chmod +x compiler/cc
        echo "$PWD/compiler" >>"$GITHUB_PATH"
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: sudo --preserve-env env "PATH=$PATH" bash -c "$COMMAND"
