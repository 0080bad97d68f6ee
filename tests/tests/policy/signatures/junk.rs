//! Whatever else a pusher attaches, a valid signature is found.

use roadstead_tests::fixture::{CONFIG, image, index};
use serde_json::json;

use super::fixture::*;

#[test]
fn junk_layers_and_referrers_hide_nothing_after_a_restart() {
    let (mut registry, app, trusted) = protected();
    let (config, junk) = (blob(&app, CONFIG, "{}"), blob(&app, BUNDLE, "{}"));
    let [layered, crowded, appended, unsigned] =
        [1, 2, 3, 4].map(|seed| app.push_image(&format!("v{seed}"), seed).manifest);
    attest(&app, &layered, &trusted, SIGN);
    let wide = image(&config, &vec![junk.clone(); 150]).with("artifactType", json!(BUNDLE));
    for subject in [&layered, &unsigned] {
        put(&app, wide.clone().with("subject", subject.descriptor()));
    }
    for number in 0..220 {
        if number == 110 {
            attest(&app, &crowded, &trusted, SIGN);
        }
        let referrer = image(&config, std::slice::from_ref(&junk))
            .with("artifactType", json!(BUNDLE))
            .with("annotations", json!({"number": number.to_string()}));
        put(&app, referrer.with("subject", crowded.descriptor()));
    }
    let mut layers = vec![junk; 150];
    layers[0] = sign_by_tag(&app, &appended, &trusted).value["layers"][0].clone();
    app.put_manifest(signature_tag(&appended), &image(&config, &layers))
        .expect(201);

    registry.restart();
    let app = registry.repository("prod/app");
    for signed in [&layered, &crowded, &appended] {
        app.get_manifest(signed.digest()).expect(200);
    }
    denied(&app, unsigned.digest(), "malformed");
}

#[test]
fn junk_indexes_do_not_hide_a_signed_one() {
    let (_registry, app, trusted) = protected();
    let child = app.push_image("v1", 1).manifest;
    let mut parents: Vec<_> = (0..1010)
        .map(|number| {
            index(&[child.descriptor()]).with("annotations", json!({"number": number.to_string()}))
        })
        .collect();
    parents.sort_by_cached_key(|parent| parent.digest().to_string());
    std::thread::scope(|scope| {
        for chunk in parents.chunks(64) {
            let app = &app;
            scope.spawn(move || {
                for parent in chunk {
                    put(app, parent.clone());
                }
            });
        }
    });
    denied(&app, "v1", UNSIGNED);
    sign_by_tag(&app, parents.last().unwrap(), &trusted);
    app.get_manifest("v1").expect(200);
}
