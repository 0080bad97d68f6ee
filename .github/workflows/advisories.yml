# Apart from CI, because a new advisory fails it without any change to the code.
name: Advisories

on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "47 0 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: .github/in-debian make audit-advisories
