//! Reads any bytes as the behavior of a client. The fuzzer uses this too.

use postgres_wire::Tls;

use crate::driver::{Driver, PASSWORD, encode, error, message, packet, startup};

const NAMES: &[&str] = &["-", "-", "a", "b"];

const STATEMENTS: &[&str] = &[
    "",
    "SELECT 1",
    "SELECT $1",
    "SELECT generate_series(1,5)",
    "COPY (SELECT generate_series(1,2)) TO STDOUT",
    "SELECT 'ü',\n nope",
    "SELECT 1/0",
    "SELECT torn",
    "SELECT garbled",
    "BEGIN",
    "BEGIN ISOLATION LEVEL SERIALIZABLE",
    "COMMIT",
    "COMMIT AND CHAIN",
    "ROLLBACK",
    "SAVEPOINT a",
    "RELEASE a",
    "ROLLBACK TO a",
    "SET a.b = 1",
    "SET LOCAL TIME ZONE 5.5",
    "SHOW timezone",
    "SHOW ALL",
    "RESET ALL",
    "DISCARD ALL",
    "DEALLOCATE a",
    "DEALLOCATE ALL",
    "DECLARE a CURSOR FOR SELECT generate_series(1,5)",
    "DECLARE b BINARY CURSOR WITH HOLD FOR SELECT generate_series(1,5) torn held",
    "DECLARE a CURSOR WITH HOLD FOR SELECT $1 held",
    "FETCH 2 FROM a",
    "FETCH ALL b",
    "MOVE RELATIVE 2 a",
    "MOVE 0 a",
    "CLOSE a",
    "CLOSE ALL",
];

/// Starts of statements that arbitrary text follows.
const PREFIXES: &[&str] = &[
    "",
    "SET ",
    "SHOW ",
    "BEGIN ",
    "DECLARE ",
    "FETCH ",
    "SET work_mem = ",
    "SET TIME ZONE ",
    "SET TIME ZONE INTERVAL ",
    "SET statement_timeout = ",
    "SET search_path = ",
    "SET application_name = E",
];

struct Choices<'a>(&'a [u8]);

/// Panics if an invariant breaks.
pub(crate) fn converse(input: &[u8]) {
    let mut choices = Choices(input);
    let mode = choices.byte() % 8;
    let mut driver = match mode {
        0 | 1 => Driver::new(choices.pick(&[Tls::Unavailable, Tls::Required]), mode == 0),
        _ => Driver::logged_in(),
    };
    driver.piece_bytes = choices.pick(&[1, 7, usize::MAX]);
    if mode > 2 {
        return send_whole_messages(&mut driver, &mut choices);
    }
    while !choices.0.is_empty() {
        let bytes = match choices.byte() % 8 {
            0 => choices.bytes().to_vec(),
            1 => packet(choices.pick(&[80_877_102, 80_877_103, 80_877_104, 3 << 16]), choices.bytes()),
            2 => packet(80_877_103, &[]),
            3 => startup(choices.pick(&[0, 2]), &["user", "a", "options", &choices.text()]),
            4 => message(b'p', &[PASSWORD.as_bytes(), b"\0"]),
            _ => choices.message(),
        };
        driver.send(&bytes);
    }
}

/// Sends messages with valid headers, for which the number of `ReadyForQuery` responses is known.
fn send_whole_messages(driver: &mut Driver, choices: &mut Choices<'_>) {
    let mut is_extended = false;
    let mut has_failed = false;
    while !choices.0.is_empty() {
        driver.column_type = choices.pick(&[23, 23, 23, 20]);
        let bytes = choices.message();
        let (first, second) = bytes.split_at(usize::from(choices.byte()).min(bytes.len()));
        let mut responses = driver.send(first);
        if driver.needed_bytes > 0 && choices.byte() < 16 {
            driver.connection.reject_message(error("53200"));
        }
        responses.extend(driver.send(second));
        assert!(!driver.is_closed, "{responses:?}");

        has_failed |= responses.iter().any(|response| response.starts_with('E'));
        let ready_count = responses.iter().filter(|response| response.starts_with('Z')).count();
        match bytes.first() {
            Some(b'Q' | b'F') if is_extended && has_failed => assert!(ready_count <= 1),
            Some(b'Q' | b'F' | b'S') => assert_eq!(ready_count, 1),
            _ => assert_eq!(ready_count, 0),
        }
        is_extended = ready_count == 0;
        has_failed &= ready_count == 0;
        if ready_count == 1 {
            let last = responses.last().map_or("", String::as_str);
            assert!(last.starts_with('Z'), "{responses:?}");
            let are_held = driver.results.values().all(|result| result.is_held);
            assert!(last != "Z(I)" || are_held, "a result outlives its transaction");
        }
    }
    driver.send(&[encode("S"), encode("Q ROLLBACK; CLOSE ALL")].concat());
    assert!(driver.results.is_empty(), "a result outlives its cursor");
}

impl<'a> Choices<'a> {
    fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        *options.get(usize::from(self.byte()) % options.len()).expect("the index is in range")
    }

    fn bytes(&mut self) -> &'a [u8] {
        let count = usize::from(self.byte() % 40).min(self.0.len());
        self.0.split_off(..count).unwrap_or_default()
    }

    fn text(&mut self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }

    fn sql(&mut self) -> String {
        match self.byte() % 8 {
            0 => format!("{}{}", self.pick(PREFIXES), self.text()),
            1 => format!("{};{};{}", self.pick(STATEMENTS), self.pick(STATEMENTS), self.pick(STATEMENTS)),
            _ => self.pick(STATEMENTS).to_owned(),
        }
    }

    fn message(&mut self) -> Vec<u8> {
        let name = self.pick(NAMES);
        encode(&match self.byte() % 16 {
            0..=2 => format!("Q {}", self.sql()),
            3..=5 => format!("P {name} {}", self.sql()),
            6..=8 => format!("B {name} {}{}", self.pick(NAMES), self.pick(&["", "", "", " 1"])),
            9 | 10 => format!("E {name} {}", self.byte() % 4),
            11 | 12 => format!("{} {name}", self.pick(&["DS", "DP", "DS", "DP", "CS", "CP"])),
            13 | 14 => self.pick(&["S", "S", "S", "H"]).to_owned(),
            _ => return message(self.pick(b"QPBDECHSFdcf"), &[self.bytes()]),
        })
    }
}
