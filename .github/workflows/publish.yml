# Pushes the image of a release once its draft is published. See docs/development/releasing.md.
name: Publish

on:
  release:
    types: [released]

permissions:
  contents: read
  packages: write

jobs:
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - name: Push the multi-architecture image
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          version=${GITHUB_REF_NAME#v}
          gh release download "$GITHUB_REF_NAME" --pattern "milena-$version.oci.tar"
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          # Some Testcontainers modules take the tag for Confluent Platform's version, and use KRaft only from 8.0.0.
          for tag in "$version" latest 8.0.0; do
            skopeo copy --all "oci-archive:milena-$version.oci.tar" "docker://ghcr.io/${GH_REPO,,}:$tag"
          done
