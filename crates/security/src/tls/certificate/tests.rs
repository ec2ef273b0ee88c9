//! The fields, compared with those that another parser reads.

use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};
use x509_parser::public_key::PublicKey;

use super::super::pem;
use super::*;

fn samples() -> Vec<Vec<u8>> {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/certificates"));
    let texts =
        files.unwrap().filter_map(|file| std::fs::read_to_string(file.unwrap().path()).ok());
    let sections = texts.flat_map(|text| {
        let sections = pem::sections(&text).unwrap_or_default();
        sections.into_iter().map(|section| section.der).collect::<Vec<_>>()
    });
    let found: Vec<_> = sections.filter(|der| X509Certificate::from_der(der).is_ok()).collect();
    assert!(found.len() > 10);
    found
}

#[test]
fn test_certificates_and_the_authorities_of_this_machine_are_read_alike() {
    let authorities = rustls_native_certs::load_native_certs().certs;
    for der in samples().into_iter().chain(authorities.iter().map(|der| der.to_vec())) {
        let (ours, (_, theirs)) =
            (Certificate::parse(&der).unwrap(), X509Certificate::from_der(&der).unwrap());
        let valid = theirs.validity();
        assert_eq!(ours.valid_s, valid.not_before.timestamp()..=valid.not_after.timestamp());
        let subject = theirs.subject().iter_attributes();
        let subject = subject.map(|it| (it.attr_type().to_id_string(), it.attr_value().data));
        assert!(ours.subject.iter().flatten().map(|it| (it.id.clone(), it.value)).eq(subject));
        assert_eq!(ours.public_key, &*theirs.public_key().subject_public_key.data);
        if let Ok(PublicKey::RSA(key)) = theirs.public_key().parsed() {
            assert_eq!(ours.key_kind(), Some(KeyKind::Rsa { bits: key.key_size() }));
        }
        assert_eq!(ours.is_authority(), theirs.is_ca());
        let is_for_tls = theirs.key_usage().unwrap().map(|it| it.value).is_none_or(|usage| {
            usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
        });
        assert_eq!(ours.is_for_tls(), is_for_tls);
        let names = theirs.subject_alternative_name().unwrap();
        let names = names.iter().flat_map(|it| &it.value.general_names).filter_map(|it| match it {
            GeneralName::DNSName(name) => Some(*name),
            _ => None,
        });
        assert_eq!(ours.dns_names(), Some(names.collect()));
    }
}

#[test]
fn cut_certificates_are_refused_and_changed_ones_cause_no_panic() {
    for mut der in samples() {
        for at in 0..der.len() {
            assert!(Certificate::parse(&der[..at]).is_none());
            for bits in [0x01, 0x80, 0xff] {
                der[at] ^= bits;
                if let Some(it) = Certificate::parse(&der) {
                    drop((it.key_kind(), it.is_authority(), it.is_for_tls(), it.dns_names()));
                }
                der[at] ^= bits;
            }
        }
    }
}

#[test]
fn only_one_encoding_means_the_common_name() {
    assert_eq!(take_id(&[6, 3, 0x55, 4, 3]).unwrap().0, "2.5.4.3");
    assert_eq!(take_id(&[6, 4, 0x55, 4, 0x80, 3]), None);
    assert_eq!(take_id(&[6, 3, 0x55, 4, 0x83]), None);
    assert_eq!(take_id(&[&[6, 23, 0x55, 4, 0x81][..], &[0x80; 19], &[3]].concat()), None);
}
