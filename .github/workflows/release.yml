name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

concurrency: release-${{ github.ref }}

env:
  TAG: ${{ github.ref_name }}

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: make release-check
      - run: .github/free-disk
      - run: .github/in-debian make dist
      - run: make release-image
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: dist-${{ matrix.runner }}
          # Not SHA256SUMS: release-push writes one for both architectures.
          path: dist/roadstead*
          if-no-files-found: error
          overwrite: true
          retention-days: 7

  # The only job that can write. It compiles nothing, so no dependency's build script sees the token.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      # Lets cosign sign as this workflow.
      id-token: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - run: .github/in-debian make release-push release-sign release-page
        env:
          REPOSITORY: ghcr.io/${{ github.repository }}
          PUSH_USER: ${{ github.actor }}
          PUSH_PASSWORD: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
