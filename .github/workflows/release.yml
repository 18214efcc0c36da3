# Builds a draft release from a tag such as v1.2.3: packages, images and SBOMs for amd64 and arm64, the chart, and
# checksums. To also push the image and the chart, set the variables IMAGE_REPOSITORY (HOST/PATH/holdfast) and
# CHART_REPOSITORY (oci://HOST/PATH, on the same host), and the secrets REGISTRY_USERNAME and REGISTRY_PASSWORD.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Compare the tag with the version
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

  test:
    needs: check
    uses: ./.github/workflows/test.yml
    with: {release: true}

  packages:
    needs: test
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    # The binary needs a glibc at least as new as the one that it was built with.
    container: rust:1.100-bookworm
    env:
      ARCH: ${{ matrix.arch }}
      CARGO_TARGET_DIR: /tmp/target
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Build
        run: |
          git config --global --add safe.directory "$PWD"
          make release deb tarball
          mkdir dist
          find "$CARGO_TARGET_DIR/dist" -maxdepth 1 -type f -exec cp -t dist {} +
          strip --strip-debug -o holdfast "$CARGO_TARGET_DIR/release/holdfast"
      - name: Write the SBOM
        run: |
          cargo install --locked cargo-cyclonedx@0.5.7
          cargo cyclonedx --manifest-path node/Cargo.toml --format json
          cp node/node.cdx.json "dist/holdfast-${GITHUB_REF_NAME#v}-$ARCH.cdx.json"
      - uses: actions/upload-artifact@v4
        with: {name: "dist-packages-${{ matrix.arch }}", path: dist}
      - uses: actions/upload-artifact@v4
        with: {name: "binary-${{ matrix.arch }}", path: holdfast}

  image:
    needs: packages
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    env:
      ARCH: ${{ matrix.arch }}
      HOLDFAST_IMAGE: holdfast:${{ github.ref_name }}-${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v5
        with: {name: "binary-${{ matrix.arch }}", path: binary}
      - run: docker build -f deploy/container/Containerfile --build-context binary=binary -t "$HOLDFAST_IMAGE" .
      - name: Start three nodes
        run: |
          HOLDFAST_SECRET_KEY=$(openssl rand -hex 20)
          export HOLDFAST_ACCESS_KEY=smoke-test HOLDFAST_SECRET_KEY COMPOSE_FILE=deploy/container/compose.yaml
          docker compose up --wait --wait-timeout 120 node-1 node-2 node-3 || { docker compose logs; exit 1; }
          docker compose down --volumes
      - run: docker save "$HOLDFAST_IMAGE" | gzip > "holdfast-${GITHUB_REF_NAME#v}-$ARCH.image.tar.gz"
      - uses: actions/upload-artifact@v4
        with: {name: "dist-image-${{ matrix.arch }}", path: "*.image.tar.gz"}

  publish:
    needs: image
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      IMAGE: ${{ vars.IMAGE_REPOSITORY }}
      CHARTS: ${{ vars.CHART_REPOSITORY }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v5
        with: {pattern: dist-*, merge-multiple: true, path: dist}
      - uses: actions/download-artifact@v5
        with: {name: binary-amd64, path: binary}
      - name: Package the chart
        run: |
          chmod +x binary/holdfast
          .ci/check-chart binary/holdfast
          sed -i "s|^  repository: holdfast$|  repository: ${IMAGE:-holdfast}|" deploy/helm/holdfast/values.yaml
          helm package deploy/helm/holdfast --destination dist
      - name: Add names without a version, for releases/latest/download/
        working-directory: dist
        run: |
          for arch in amd64 arm64; do
            cp holdfast_*_"$arch.deb" "holdfast_$arch.deb"
            cp holdfast-*-"linux-$arch.tar.gz" "holdfast-linux-$arch.tar.gz"
          done
      - name: Write checksums
        working-directory: dist
        run: sha256sum -- * > ../SHA256SUMS
      - name: Push the image and the chart
        if: vars.IMAGE_REPOSITORY != ''
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          version=${GITHUB_REF_NAME#v}
          docker login "${IMAGE%%/*}" --username "$USERNAME" --password-stdin <<< "$PASSWORD"
          for arch in amd64 arm64; do
            docker load --input "dist/holdfast-$version-$arch.image.tar.gz"
            docker tag "holdfast:v$version-$arch" "$IMAGE:$version-$arch"
            docker push "$IMAGE:$version-$arch"
          done
          docker buildx imagetools create --tag "$IMAGE:$version" "$IMAGE:$version-amd64" "$IMAGE:$version-arm64"
          [ -z "$CHARTS" ] || helm push "dist/holdfast-$version.tgz" "$CHARTS"
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." dist/* SHA256SUMS
