#!/bin/sh
# Makes the packages of bin/pollux and what belongs to a release, in dist/ or DIST. `make release` calls it and sets VERSION.
# KEY: a key of gpg that signs packages and repositories; without it there is no repository. MAINTAINER: who answers for the packages.
# PROGRAM: another binary than bin/pollux.
set -eu
export LC_ALL=C TZ=UTC CGO_ENABLED=0
umask 022
GO=${GO:-go}
PROGRAM=${PROGRAM:-bin/pollux}
DIST=$(realpath -m "${DIST:-dist}")
NFPM=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1

# The same commit gives the same packages, on any machine and at any time.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
MAINTAINER=${MAINTAINER:-$(git log -1 --format='%cn <%ce>')}
export SOURCE_DATE_EPOCH MAINTAINER
date=$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)

# VERSION is a release number or comes from internal/release/version.sh. The forms of git describe work too: v1.2.0-5-gHASH is 1.2.0+5.gHASH.
# Any other name marks a build after the latest release.
case "${VERSION#v}" in
[0-9]*.*) PACKAGE_VERSION=$(echo "${VERSION#v}" | sed -E 's/-([0-9]+)-g/+\1.g/; s/-dirty$/+dirty/; s/-/~/') ;;
*) PACKAGE_VERSION="$(sh internal/release/version.sh).$(echo "$VERSION" | tr - .)" ;;
esac
export PACKAGE_VERSION

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
root=$stage/root
doc=$root/usr/share/doc/pollux
mkdir -p "$root/usr/bin" "$root/usr/lib/systemd/system" "$root/usr/share/man/man8" "$doc" \
	"$root/usr/share/bash-completion/completions" "$root/usr/share/fish/vendor_completions.d"

install -m 755 "$PROGRAM" "$root/usr/bin/pollux"
install -m 644 packaging/pollux.service "$root/usr/lib/systemd/system/"
install -D -m 644 packaging/firewalld.xml "$root/usr/lib/firewalld/services/pollux.xml"
for target in poweroff reboot; do
	install -D -m 644 packaging/shutdown.conf "$root/usr/lib/systemd/system/$target.target.d/pollux.conf"
done
pollux() { env -i HOME=/ PATH=/usr/bin:/bin "$PROGRAM" "$@"; }
pollux man-pages "$root/usr/share/man/man8"
pollux completion bash >"$root/usr/share/bash-completion/completions/pollux"
pollux completion fish >"$root/usr/share/fish/vendor_completions.d/pollux.fish"
pollux completion zsh >"$stage/_pollux"
gzip -9n "$root"/usr/share/man/man8/*.8
cp -r docs/*.md docs/images contrib "$doc"
# The changelog lies beside the manual's pages here.
sed 's|](docs/|](|g' CHANGELOG.md >"$doc/CHANGELOG.md"
sed -i 's|](\.\./CHANGELOG\.md|](CHANGELOG.md|g' "$doc"/*.md
gzip -9n <"$doc/CHANGELOG.md" >"$doc/changelog.gz" # the name that Debian's tools look for
install -m 644 audit/archive/verify.py "$doc"
printf 'pollux (%s) stable; urgency=medium\n\n  * %s\n\n -- %s  %s\n' "$PACKAGE_VERSION-1" "Version $VERSION. See CHANGELOG.md and upgrade.md." \
	"$MAINTAINER" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$stage/changelog.Debian.gz"

# The modules that are in the binary: their licences, and the list that scanners for vulnerabilities read (CycloneDX).
$GO list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/pollux | sort -u >"$stage/modules"
novnc=$(cat server/web/assets/novnc/VERSION)
cp LICENSE "$stage"
printf 'Copyright (C) %s the authors of Pollux\n\nPollux is distributed under the Apache License, Version 2.0: /usr/share/common-licenses/Apache-2.0\n%s\n' \
	"$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y)" 'The modules that are part of the program have licences of their own: /usr/share/doc/pollux/modules.txt.gz' >"$stage/copyright"
{
	printf 'The source of each module: go mod download MODULE@VERSION.\n'
	while read -r module version dir; do
		printf '\n%s\n%s %s\n\n' ------------------------------------------------------------------------ "$module" "$version"
		found=
		for file in "$dir"/LICEN[CS]E* "$dir"/COPYING* "$dir"/NOTICE*; do
			[ ! -f "$file" ] || { cat "$file"; found=1; }
		done
		[ -n "$found" ] || { echo "release.sh: $module has no licence in $dir" >&2; exit 1; }
	done <"$stage/modules"
	printf '\n%s\n%s\n\n' ------------------------------------------------------------------------ "github.com/microsoft/secureboot_objects (certificates)"
	cat vmm/firmware/microsoft/LICENSE
	printf '\n%s\nnoVNC %s, in part. Its source is what members serve below /assets/novnc/.\n\n' ------------------------------------------------------------------------ "$novnc"
	cat server/web/assets/novnc/LICENSE.txt server/web/assets/novnc/AUTHORS server/web/assets/novnc/LICENSE.MPL-2.0
} | gzip -9n >"$doc/modules.txt.gz"

rm -rf "$DIST"
mkdir -p "$DIST"
{
	printf '{"bomFormat":"CycloneDX","specVersion":"1.5","version":1,"metadata":{"timestamp":"%s","component":{"bom-ref":"pollux","type":"application","name":"pollux","version":"%s"}},"components":[' "$date" "$PACKAGE_VERSION"
	go=$($GO env GOVERSION)
	printf '\n{"bom-ref":"go","type":"library","name":"stdlib","version":"%s","purl":"pkg:golang/stdlib@%s"}' "${go#go}" "${go#go}"
	while read -r module version _; do
		printf ',\n{"bom-ref":"%s","type":"library","name":"%s","version":"%s","purl":"pkg:golang/%s@%s"}' "$module" "$module" "$version" "$module" "$version"
	done <"$stage/modules"
	printf ',\n{"bom-ref":"novnc","type":"library","name":"@novnc/novnc","version":"%s","purl":"pkg:npm/%%40novnc/novnc@%s"}' "$novnc" "$novnc"
	printf '\n]}\n'
} >"$DIST/pollux_$PACKAGE_VERSION.cdx.json"

for script in postinstall preremove postremove; do
	{ printf '#!/bin/sh\nset -e\n'; cat packaging/scripts/common.sh packaging/scripts/$script.sh; } >"$stage/$script"
done
cp packaging/nfpm.yaml packaging/pollux.toml.example packaging/needrestart.conf packaging/lintian-overrides "$stage"
find "$stage" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
(cd "$stage" && for format in deb rpm; do GOFLAGS='-mod=mod -trimpath' $GO run $NFPM package -f nfpm.yaml -p $format -t "$DIST/" >/dev/null; done)

cd "$DIST"
if [ -n "${KEY:-}" ]; then
	# This directory, served by any web server, is a repository for apt and one for dnf.
	gpg --armor --export "$KEY" >pollux.asc
	rpmsign --define "_gpg_name $KEY" --define "__gpg $(command -v gpg)" --addsign ./*.rpm >/dev/null
	createrepo_c --quiet .
	gpg --batch --yes --local-user "$KEY" --armor --detach-sign repodata/repomd.xml
	apt-ftparchive packages . >Packages
	gzip -9nk Packages
	apt-ftparchive -o APT::FTPArchive::Release::Origin=Pollux -o APT::FTPArchive::Release::Architectures=amd64 release . >"$stage/Release"
	mv "$stage/Release" Release
	gpg --batch --yes --local-user "$KEY" --clearsign --output InRelease Release
fi
find . -type f ! -name 'SHA256SUMS*' | sed 's,^\./,,' | sort | xargs sha256sum >SHA256SUMS
[ -z "${KEY:-}" ] || gpg --batch --yes --local-user "$KEY" --armor --detach-sign SHA256SUMS
ls -l
