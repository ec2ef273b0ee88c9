//! The blog: `/` shows the views of all posts, and `/posts/NAME` is a post, whose view is sent to the
//! topic.

use std::pin::pin;
use std::sync::Arc;

use kalda_client::Producer;
use kalda_examples::{client, interrupted};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{Outcome, database, view_of};

pub(crate) async fn serve() -> Outcome {
    let address = std::env::var("PAGE_VIEWS_ADDRESS");
    let listener = TcpListener::bind(address.as_deref().unwrap_or("localhost:8080")).await?;
    println!("http://{}", listener.local_addr()?);
    let producer = Arc::new(client().build()?.producer()?);
    let mut stop = pin!(interrupted());
    loop {
        let (connection, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            () = &mut stop => break,
        };
        let producer = Arc::clone(&producer);
        tokio::spawn(async move {
            if let Err(error) = respond(connection, &producer).await {
                eprintln!("{error}");
            }
        });
    }
    producer.flush().await?;
    Ok(())
}

async fn respond(connection: TcpStream, producer: &Producer) -> Outcome {
    let mut connection = BufReader::new(connection);
    let mut request = String::new();
    connection.read_line(&mut request).await?;
    let path = request.split(' ').nth(1).unwrap_or("/");
    let (status, body) = match path.strip_prefix("/posts/") {
        Some(post) if !post.is_empty() => {
            // The reader does not wait for the broker.
            producer
                .send_with(view_of(post), |sent| drop(sent.map_err(|it| eprintln!("{it}"))))
                .await;
            ("200 OK", format!("<h1>{}</h1><a href=/>All posts</a>", escaped(post)))
        }
        _ if path == "/" => ("200 OK", counts()?),
        _ => ("404 Not Found", "<h1>Not found</h1>".to_owned()),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    connection.write_all((head + &body).as_bytes()).await?;
    connection.flush().await?;
    Ok(())
}

/// The table of all posts.
fn counts() -> rusqlite::Result<String> {
    let mut page = "<h1>Page views</h1><table>".to_owned();
    for (post, count) in database::views(&database::open()?)? {
        let post = escaped(&post);
        page += &format!("<tr><td><a href=\"/posts/{post}\">{post}</a><td>{count}");
    }
    Ok(page + "</table>")
}

/// A text without characters that have a meaning in HTML.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
