# config/release/repack supplies the version and the files, which are already stripped and compressed.
%global __os_install_post %{nil}
%global debug_package %{nil}
%define _build_id_links none
%define _build_name_fmt %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
%define _buildhost localhost
%define use_source_date_epoch_as_buildtime 1
%define clamp_mtime_to_source_date_epoch 1

Name: rumord
Version: %{rumord_version}
Release: 1
Summary: Gossip cluster-membership daemon with accrual failure detection
License: (MIT OR Apache-2.0) AND MPL-2.0
Requires(post): systemd

%description
Each host runs one agent. The agents discover each other by gossip, detect
failures in seconds, and serve the member list over HTTP and DNS.

%install
cp -a "%{rumord_root}/." "%{buildroot}"

# The service is not started, because it needs its settings first.
%post
systemd-sysusers rumord.conf
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%preun
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl disable --now rumord.service || :

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    # An agent whose settings the new version refuses would not come back.
    if [ "$1" != 0 ] && systemctl --quiet is-active rumord.service; then
        if rumord config check >/dev/null; then
            systemctl try-restart rumord.service || :
        else
            echo "rumord: the previous version keeps running; correct the settings, then run: systemctl restart rumord" >&2
            echo "rumord: the upgrade steps are in /usr/share/doc/rumord/docs/recipes/upgrading.md" >&2
        fi
    fi
fi

%files
%dir /etc/rumord
%config(noreplace) /etc/rumord/rumord.toml
/usr/bin/rumord
/usr/bin/rumord-sim
/usr/lib/systemd/system/rumord.service
/usr/lib/sysusers.d/rumord.conf
/usr/share/bash-completion/completions/rumord
/usr/share/fish/vendor_completions.d/rumord.fish
/usr/share/zsh/site-functions/_rumord
/usr/share/man/man1/rumord*.1.gz
%dir /usr/share/doc/rumord
%license /usr/share/doc/rumord/*LICENSE*
%doc /usr/share/doc/rumord/*.md*
%doc /usr/share/doc/rumord/config
%doc /usr/share/doc/rumord/docs
%doc /usr/share/doc/rumord/examples
%doc /usr/share/doc/rumord/simulations
