//! Tag filters.
#![no_main]

use broker::delivery::filter;
use libfuzzer_sys::fuzz_target;
use broker::delivery::filter::Expression;

fuzz_target!(|text: &str| {
    let wrapped = Expression { is_sql: false, text: text.to_owned() };
    if filter::parse(&wrapped).is_ok() {
        let _ = filter::lets_through(&wrapped, 7, &bytes::Bytes::new());
    }
});
