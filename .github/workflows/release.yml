# Pushing a tag such as v1.2.3 or v1.2.3-rc.1 publishes a release with the files of make dist. CONTRIBUTING.md lists the steps before that.
name: release

on:
  push:
    tags:
      - "v[0-9]+.[0-9]+.[0-9]+"
      - "v[0-9]+.[0-9]+.[0-9]+-rc.[0-9]+"

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - uses: actions/setup-go@v6
        with:
          # The newest patch release. go.mod names the oldest, which lacks later security fixes and cannot build nfpm.
          go-version: "1.27"
          check-latest: true
          cache: false # a release must not depend on what another workflow has cached

      - name: Install the packaging tools
        run: sudo apt-get update && sudo apt-get install -y zip unzip rpm

      - name: Build the packages and archives, and check each of them
        run: make release VERSION="${GITHUB_REF_NAME#v}"

      - name: Install the Debian package, and run the program
        run: |
          sudo dpkg -i dist/isonomia_*_linux_amd64.deb
          isonomia version | grep -F "${GITHUB_REF_NAME#v}"
          isonomia config check examples/stafftracker

      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          IS_CANDIDATE: ${{ contains(github.ref_name, '-rc.') }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --prerelease="$IS_CANDIDATE" \
            --title "Isonomia ${GITHUB_REF_NAME#v}" \
            --notes "Read [the changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md) before you upgrade."
