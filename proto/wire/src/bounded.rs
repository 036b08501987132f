//! Reads whole inputs with a size limit, so that a wrong path such as a log file or `/dev/zero`
//! fails quickly instead of exhausting memory.

use std::io::{self, Read};

/// The limit for configuration files, certificates, key sets and secrets, in MiB.
pub const CONFIG_FILE_MIB_MAX: u32 = 4;

/// Reads all of `input`, or fails with [`io::ErrorKind::FileTooLarge`] beyond `mib_max` MiB.
pub fn read(input: impl Read, mib_max: u32) -> io::Result<Vec<u8>> {
    let bytes_max = u64::from(mib_max) << 20;
    let mut content = Vec::new();
    if input.take(bytes_max + 1).read_to_end(&mut content)? as u64 > bytes_max {
        let message = format!("exceeds the file size limit of {mib_max} MiB");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(content)
}

/// Reads a configuration file, certificate, key set or secret.
pub fn read_config(input: impl Read) -> io::Result<Vec<u8>> {
    read(input, CONFIG_FILE_MIB_MAX)
}

/// Reads a configuration file, certificate, key set or secret as UTF-8.
pub fn read_config_text(input: impl Read) -> io::Result<String> {
    crate::typed::text(&read_config(input)?)
        .map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_read_up_to_the_limit_and_rejected_beyond_it() {
        assert_eq!(read(io::repeat(0), 1).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(read(io::repeat(0).take(1 << 20), 1).unwrap().len(), 1 << 20);
    }
}
