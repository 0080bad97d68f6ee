# One job of the CI or nightly matrix. Releases never use its cache.
name: Suite

on:
  workflow_call:
    inputs:
      command:
        description: The shell command to run
        type: string
        required: true
      cache:
        description: A name shared by the jobs that compile the dependencies alike
        type: string
        required: true
      save-cache:
        description: Whether this job builds enough to fill that cache
        type: boolean
        default: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # The tests build earlier releases.
          persist-credentials: false
      - run: .github/free-disk
      - id: restore
        uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ runner.temp }}/build
          key: build-${{ inputs.cache }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', 'deploy/Dockerfile', 'deploy/cargo', 'deploy/tools.txt') }}
      - run: .github/in-debian --privileged bash -c "$COMMAND"
        env:
          BUILD_CACHE: ${{ runner.temp }}/build
          COMMAND: ${{ inputs.command }}
      # Without the file `clone`, deploy/cargo reuses only the dependencies, never another commit's crates.
      - id: prepare
        if: inputs.save-cache && steps.restore.outputs.cache-hit != 'true'
        run: |
          sudo chown -R "$(id -u)" "$RUNNER_TEMP/build"
          rm -f "$RUNNER_TEMP/build/clone"
      - if: steps.prepare.outcome == 'success'
        uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ runner.temp }}/build
          key: ${{ steps.restore.outputs.cache-primary-key }}
