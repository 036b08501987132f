//! Finds a mapped file in `/proc/self/maps`. This runs in a signal handler, so it must not
//! allocate, lock or panic.

use rustix::fs::{Mode, OFlags};

/// Returns the path of the file that is mapped at `address`. Lines are truncated to fit `line`.
pub(super) fn find_path(address: usize, line: &mut [u8]) -> Option<&[u8]> {
    let maps = rustix::fs::open(c"/proc/self/maps", OFlags::RDONLY, Mode::empty()).ok()?;
    let (mut chunk, mut len) = ([0; 512], 0);
    loop {
        let count = rustix::io::read(&maps, &mut chunk).ok().filter(|count| *count > 0)?;
        for byte in chunk.iter().take(count) {
            if *byte == b'\n' {
                if path_if_in_range(line.get(..len)?, address).is_some() {
                    return path_if_in_range(line.get(..len)?, address);
                }
                len = 0;
            } else if let Some(slot) = line.get_mut(len) {
                *slot = *byte;
                len += 1;
            }
        }
    }
}

/// Returns the path from a line of `/proc/self/maps` (`7f00-7f10 r--s 00000000 08:01 42 /path`) if
/// its range contains `address`.
fn path_if_in_range(line: &[u8], address: usize) -> Option<&[u8]> {
    let mut words = line.splitn(6, |byte| *byte == b' ');
    let mut ends = words.next()?.split(|byte| *byte == b'-').map(parse_hex);
    let (begin, end) = (ends.next()??, ends.next()??);
    let name = words.nth(4)?.trim_ascii();
    ((begin..end).contains(&address) && !name.is_empty()).then_some(name)
}

fn parse_hex(digits: &[u8]) -> Option<usize> {
    digits.iter().try_fold(0_usize, |number, digit| {
        let digit = char::from(*digit).to_digit(16)? as usize;
        number.checked_mul(16)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_line_matches_only_its_address_range() {
        let line = b"7f001000-7f003000 r--s 00000000 08:01 42           /data/a segment.log";
        assert_eq!(path_if_in_range(line, 0x7f00_1000), Some(&b"/data/a segment.log"[..]));
        assert_eq!(path_if_in_range(line, 0x7f00_2fff), Some(&b"/data/a segment.log"[..]));
        assert_eq!(path_if_in_range(line, 0x7f00_3000), None);
        assert_eq!(
            path_if_in_range(b"7f001000-7f003000 rw-p 00000000 00:00 0 ", 0x7f00_1000),
            None
        );
        assert_eq!(path_if_in_range(b"nonsense", 1), None);
        assert_eq!(path_if_in_range(b"1-ffffffffffffffffff r--s 0 0 0 /x", 1), None);
    }
}
