//! Testcontainers' module for Kafka with another image: `testcontainers-check NAME TAG`. Prints the address, and stops
//! the container when the standard input closes.

use testcontainers_modules::kafka::apache::{KAFKA_PORT, Kafka};
use testcontainers_modules::testcontainers::ImageExt;
use testcontainers_modules::testcontainers::runners::AsyncRunner;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let (name, tag) = (arguments.next().ok_or("no name")?, arguments.next().ok_or("no tag")?);
    let container = Kafka::default().with_name(name).with_tag(tag).start().await?;
    println!("localhost:{}", container.get_host_port_ipv4(KAFKA_PORT).await?);
    std::io::read_to_string(std::io::stdin())?;
    container.rm().await?;
    Ok(())
}
