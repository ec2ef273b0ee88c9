//! Slow, failing and changing lookups, on a paused clock.

use super::*;
use crate::{Listener, Pending};

/// The last byte of an address that does not respond.
const SILENT: u8 = 9;

#[derive(Debug, Default)]
struct Zone {
    last_byte: Option<u8>,
    delay_ms: u64,
    lookups: usize,
}

/// A name server, and a network whose errors name the address that was tried.
#[derive(Clone, Debug, Default)]
struct Fake(Arc<Mutex<Zone>>);

impl Resolver for Fake {
    fn start(&self, _: &str, on_resolved: OnResolved) -> io::Result<()> {
        let mut zone = self.0.lock();
        zone.lookups += 1;
        let found = zone.last_byte.map(|last| vec![([192, 0, 2, last], 0).into()]);
        let delay = sleep(Duration::from_millis(zone.delay_ms));
        tokio::spawn(async move {
            delay.await;
            on_resolved(found.ok_or_else(|| io::Error::other("unknown")));
        });
        Ok(())
    }
}

impl Net for Fake {
    fn connect<'a>(&'a self, host: &'a str, _: u16) -> Pending<'a, Stream> {
        match host == format!("192.0.2.{SILENT}") {
            true => Box::pin(std::future::pending()),
            false => Box::pin(async move { Err(io::Error::other(host)) }),
        }
    }

    fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Fake {
    fn answer(&self, last_byte: Option<u8>, delay_ms: u64) {
        *self.0.lock() = Zone { last_byte, delay_ms, lookups: 0 };
    }

    async fn tried(&self, names: &Names) -> String {
        let begun = Instant::now();
        let address = names.connect_to_peer(self, "node", 1).await.unwrap_err();
        format!("{address} after {} ms", begun.elapsed().as_millis())
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_outlives_callers_that_give_up() {
    let fake = Fake::default();
    let names = Names::new(fake.clone());
    fake.answer(Some(1), 5_000);
    let attempt = || timeout(Duration::from_secs(2), names.connect(&fake, "node", 1));
    assert!(attempt().await.is_err() && attempt().await.is_err());
    assert_eq!(fake.0.lock().lookups, 1);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(attempt().await.unwrap().unwrap_err().to_string(), "192.0.2.1");
    sleep(KEPT * 2).await;
    assert!(attempt().await.is_err(), "a client uses no old address");
}

#[tokio::test(start_paused = true)]
async fn a_node_uses_the_last_address_only_without_a_quick_answer() {
    let fake = Fake::default();
    let names = Names::new(fake.clone());
    for (last_byte, delay_ms, expected) in [
        (Some(1), 5, "192.0.2.1 after 5 ms"),
        (Some(2), 5, "192.0.2.2 after 5 ms"),
        (None, 5, "192.0.2.2 after 5 ms"),
        (Some(3), 2_500, "192.0.2.2 after 50 ms"),
        (Some(3), 2_500, "192.0.2.3 after 0 ms"),
    ] {
        fake.answer(last_byte, delay_ms);
        assert_eq!(fake.tried(&names).await, expected);
        sleep(KEPT * 2).await;
    }
    assert_eq!([2, 3].map(|it| names.has_left("node", [192, 0, 2, it].into())), [true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_address_is_left_when_the_name_has_a_new_one() {
    let fake = Fake::default();
    let names = Names::new(fake.clone());
    fake.answer(Some(SILENT), 5);
    names.look_up("node").await.unwrap();
    fake.answer(None, 5);
    let restart = async {
        sleep(Duration::from_secs(1)).await;
        fake.answer(Some(2), 5);
    };
    assert_eq!(tokio::join!(fake.tried(&names), restart).0, "192.0.2.2 after 1255 ms");
}

#[tokio::test(start_paused = true)]
async fn the_number_of_names_is_limited() {
    let fake = Fake::default();
    let names = Names::new(fake.clone());
    fake.answer(Some(1), 5);
    (0..NAMES_MAX).for_each(|number| drop(names.look_up(&format!("node{number}"))));
    names.look_up("other").await.unwrap_err();
    sleep(SLOW).await;
    names.look_up("other").await.unwrap();
    assert_eq!(names.entries.lock().len(), NAMES_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_silent_address_delays_the_next_one_only_briefly() {
    /// Accepts at the third address, at once.
    #[derive(Debug)]
    struct Third(std::net::TcpListener);

    impl Net for Third {
        fn connect<'a>(&'a self, host: &'a str, _: u16) -> Pending<'a, Stream> {
            match host {
                "192.0.2.1" => Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }),
                "192.0.2.3" => Box::pin(async {
                    let stream = std::net::TcpStream::connect(self.0.local_addr()?)?;
                    stream.set_nonblocking(true)?;
                    Ok(tokio::net::TcpStream::from_std(stream)?.into())
                }),
                _ => Box::pin(std::future::pending()),
            }
        }

        fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    let (net, begun) = (Third(std::net::TcpListener::bind("127.0.0.1:0").unwrap()), Instant::now());
    let addresses = [SILENT, 1, 3].map(|last| ([192, 0, 2, last], 0).into());
    let connected = dial(&net, &addresses, 1).await.unwrap();
    assert_eq!((connected.unconfirmed, begun.elapsed()), (Some(addresses[2].ip()), NEXT_ADDRESS));
}
