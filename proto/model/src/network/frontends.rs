//! Adds frontends to a network configuration that does not list them.

use leasehold_proto::v1;

fn is_listed(network: &v1::Network, name: &str) -> bool {
    network
        .relationships
        .iter()
        .any(|r| r.primary == name || r.secondary == name)
        || network
            .auto
            .iter()
            .flat_map(|auto| &auto.frontends)
            .any(|other| other == name)
}

/// Adds an unlisted frontend to `[auto]`, or else to every relationship without a secondary. Returns false if there
/// is no place for it.
pub fn add_frontend(network: &mut v1::Network, name: &str) -> bool {
    if is_listed(network, name) {
        return true;
    }

    if let Some(auto) = &mut network.auto {
        auto.frontends.push(name.to_owned());
        return true;
    }

    for unpaired in network
        .relationships
        .iter_mut()
        .filter(|r| r.secondary.is_empty())
    {
        name.clone_into(&mut unpaired.secondary);
    }
    is_listed(network, name)
}

/// Gives the `joined` frontends that `network` omits the places that they have in `active`, unless those are taken.
/// The first configuration gets all of them. Returns the added names.
pub fn keep_frontends(
    network: &mut v1::Network,
    active: Option<&v1::Network>,
    joined: &[String],
) -> Vec<String> {
    let mut omitted: Vec<String> = joined
        .iter()
        .filter(|name| !is_listed(network, name))
        .cloned()
        .collect();
    let Some(active) = active else {
        omitted.retain(|name| add_frontend(network, name));
        return omitted;
    };

    if let (Some(new), Some(old)) = (&mut network.auto, &active.auto) {
        new.frontends.extend(
            old.frontends
                .iter()
                .filter(|name| omitted.contains(name))
                .cloned(),
        );
    }

    for new in network
        .relationships
        .iter_mut()
        .filter(|r| r.secondary.is_empty())
    {
        let old = active
            .relationships
            .iter()
            .filter(|old| old.name == new.name);
        let kept = old
            .flat_map(|old| [&old.primary, &old.secondary])
            .find(|name| omitted.contains(name));
        new.secondary = kept.cloned().unwrap_or_default();
    }

    omitted.retain(|name| is_listed(network, name));
    omitted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(secondaries: [&str; 2]) -> v1::Network {
        let relationships =
            ["east", "west"]
                .into_iter()
                .zip(secondaries)
                .map(|(name, secondary)| v1::Relationship {
                    name: name.into(),
                    primary: "a".into(),
                    secondary: secondary.into(),
                    ..Default::default()
                });
        v1::Network {
            relationships: relationships.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn joined_frontends_keep_their_places_unless_the_file_decides() {
        for (active, file, expected) in [
            (Some(["c", "b"]), ["", ""], ["c", "b"]),
            (Some(["b", "offline"]), ["", ""], ["b", ""]),
            (Some(["b", "b"]), ["", "b"], ["", "b"]),
            (Some(["b", ""]), ["other", ""], ["other", ""]),
            (None, ["", ""], ["b", "b"]),
        ] {
            let mut file = network(file);
            keep_frontends(
                &mut file,
                active.map(network).as_ref(),
                &["b".into(), "c".into()],
            );
            assert_eq!(file, network(expected));
        }
    }
}
