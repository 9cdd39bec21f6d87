//! Keeps private keys out of the certificates that a mirror trusts: `meta` and backups store those in clear text.

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// The certificates of a PEM text. Only an empty text has an empty result, because that turns TLS off.
pub(super) fn only(pem: &str) -> String {
    if pem.is_empty() {
        return String::new();
    }
    let lines: Vec<&str> =
        pem.split(['\n', '\r']).map(str::trim_end).filter(|line| !line.is_empty()).collect();
    // Each section ends before the next marker, so a certificate without an end includes no key.
    let sections: Vec<&[&str]> = lines.chunk_by(|_, next| !next.contains("-----")).collect();
    let mut kept = Vec::new();
    for (section, next) in sections.iter().zip(sections.iter().skip(1)) {
        if section[0].starts_with(BEGIN) && next[0].starts_with(END) {
            kept.push(BEGIN);
            kept.extend_from_slice(&section[1..]);
            kept.push(END);
        }
    }
    kept.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_dropped_and_tls_stays_on() {
        let certificate = format!("{BEGIN}\nAAAA\nBBBB\n{END}\n");
        let key = "-----BEGIN PRIVATE KEY-----\nCCCC\n-----END PRIVATE KEY-----\n";
        let mixed = format!("{key}{certificate}a comment\n{BEGIN}\n{key}{certificate}");
        assert_eq!(only(&mixed), certificate.repeat(2));
        assert_eq!(only(&mixed.replace('\n', "\r\n")), certificate.repeat(2));
        assert_eq!(only(key), "\n");
        assert_eq!(only(""), "");
    }
}
