name: CI

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Each make command of .ci/run is a job.
  list:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        run: |
          stages=$(.github/ci-stages)
          echo "stages=$stages" >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.stage.command }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    uses: ./.github/workflows/suite.yml
    with:
      command: ${{ matrix.stage.command }}
      # Clippy's artifacts are of no use to the suites, which share those of `make test`.
      cache: ${{ matrix.stage.target == 'verify' && 'verify' || 'test' }}
      save-cache: ${{ matrix.stage.target == 'verify' || matrix.stage.target == 'test' }}
