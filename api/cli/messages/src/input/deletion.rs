//! Warns of a request to delete a key that deletes nothing. The broker obeys only the exact property `DELETE_KEY=true`.

use wire::properties::DELETE_KEY;

use super::columns::{Cell, Cells};
use super::fields::Fields;
use crate::record::Record;

/// The warning for a property that looks like a delete marker, and is none.
pub fn odd_marker(name: &str, value: &str) -> Option<String> {
    (asks(name, value) && (name, value) != (DELETE_KEY, "true"))
        .then(|| format!("{name}={value} is no delete marker: write {DELETE_KEY}=true to delete a key"))
}

/// The warning for a row that asks for a deletion in vain. `is_whole`: whether the row is a body as a whole.
pub fn unmet(record: &Record, cells: &Cells<'_>, is_whole: bool) -> Option<String> {
    if record.properties.get(DELETE_KEY).is_some_and(|value| value == "true") {
        return None;
    }
    let odd = record.properties.iter().find_map(|(name, value)| odd_marker(name, value));
    odd.or_else(|| {
        (is_whole && cells.iter().any(|&(name, cell)| cell_asks(name, cell))).then(|| {
            format!(
                "the whole row is the body, so its {DELETE_KEY} deletes nothing: add a column `body`, or give \
                 --property-column {DELETE_KEY}"
            )
        })
    })
}

fn cell_asks(name: &str, cell: Cell<'_>) -> bool {
    let has_request = |name: &str, cell: Cell<'_>| {
        is_marker(name) && cell.text().ok().flatten().is_some_and(|value| asks(name, &value))
    };
    if !name.eq_ignore_ascii_case("properties") {
        return has_request(name, cell);
    }
    let text = cell.text().ok().flatten().unwrap_or_default();
    let Ok(Fields(all)) = serde_json::from_str(&text) else { return false };
    all.into_iter().any(|(name, value)| has_request(&name, Cell::Json(value)))
}

fn asks(name: &str, value: &str) -> bool {
    is_marker(name) && !value.eq_ignore_ascii_case("false")
}

/// Other columns can be spelled as `Message Group`, so people spell this one in that way, too.
fn is_marker(name: &str) -> bool {
    name.len() == DELETE_KEY.len() && name.replace([' ', '-'], "_").eq_ignore_ascii_case(DELETE_KEY)
}
